/** Turns the inputs of the etcd model into real gRPC calls. */
import type { EtcdInput, EtcdOutput } from '@flotilla/linearizability';
import {
  deleteOutput,
  deleteRequest,
  putOutput,
  putRequest,
  rangeOutput,
  rangeRequest,
  txnOutput,
  txnRequest,
} from '@flotilla/simulator';
import type { TestClient } from '@flotilla/store-server/test/support/cluster';
import { callTimeoutMs } from './attempts.ts';

/**
 * Sends an operation to the store, and returns the response. Both are in the format of the linearizability checker's
 * etcd model.
 * @throws RpcError if the call was rejected or its outcome is unknown
 */
export async function call({ kv }: TestClient, input: EtcdInput): Promise<EtcdOutput> {
  const options = { timeoutMs: callTimeoutMs };
  switch (input.kind) {
    case 'put':
      return putOutput(await kv.Put(putRequest(input), options));
    case 'delete':
      return deleteOutput(await kv.DeleteRange(deleteRequest(input), options));
    case 'range':
      return rangeOutput(await kv.Range(rangeRequest(input), options));
    case 'txn':
      return txnOutput(await kv.Txn(txnRequest(input), options));
    default:
      throw new Error(`no call for ${input.kind}`);
  }
}
