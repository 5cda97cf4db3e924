/** Converts protobuf key-value responses to the client's plain response types. */
import { OperatingError } from '@flotilla/base';
import { type etcdserverpb, toSafeInteger } from '@flotilla/wire';
import { toResponseHeader, toKeyValue, toOptionalKeyValue } from './header.ts';
import type { DeleteRangeResponse, OperationResponse, PutResponse, RangeResponse, TxnResponse } from './kv-shapes.ts';

export function toRangeResponse(response: etcdserverpb.RangeResponse.$Properties): RangeResponse {
  return {
    header: toResponseHeader(response.header),
    kvs: (response.kvs ?? []).map(toKeyValue),
    more: response.more ?? false,
    count: toSafeInteger(response.count),
  };
}

export function toPutResponse(response: etcdserverpb.PutResponse.$Properties): PutResponse {
  return { header: toResponseHeader(response.header), prevKv: toOptionalKeyValue(response.prev_kv) };
}

export function toDeleteRangeResponse(response: etcdserverpb.DeleteRangeResponse.$Properties): DeleteRangeResponse {
  return {
    header: toResponseHeader(response.header),
    deleted: toSafeInteger(response.deleted),
    prevKvs: (response.prev_kvs ?? []).map(toKeyValue),
  };
}

export function toTxnResponse(response: etcdserverpb.TxnResponse.$Properties): TxnResponse {
  return {
    header: toResponseHeader(response.header),
    succeeded: response.succeeded ?? false,
    responses: (response.responses ?? []).map(operationResponseOf),
  };
}

function operationResponseOf(response: etcdserverpb.ResponseOp.$Properties): OperationResponse {
  if (response.response_range) return { type: 'range', ...toRangeResponse(response.response_range) };
  if (response.response_put) return { type: 'put', ...toPutResponse(response.response_put) };
  if (response.response_delete_range) {
    return { type: 'deleteRange', ...toDeleteRangeResponse(response.response_delete_range) };
  }
  if (response.response_txn) return { type: 'txn', ...toTxnResponse(response.response_txn) };
  throw new OperatingError('ETCD_PROTOCOL', 'the transaction response has an operation of unknown type');
}
