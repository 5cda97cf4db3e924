/** Creates many of the server's own objects in few transactions: one by one, through the registry, they would take half a second of a first start. */
import { type Kind, type KubeObject, newUid, timestamp } from '@flotilla/api';
import type { Clock, Randomness } from '@flotilla/base';
import type { EtcdClient } from '@flotilla/etcd-client';
import { encodeStored } from '../cache/version.ts';
import { objectKey } from '../store/keys.ts';

export interface NewObject {
  readonly kind: Kind;
  /** As it is stored, but for its identity. */
  readonly object: KubeObject;
}

export interface Creating {
  readonly client: EtcdClient;
  readonly clock: Clock;
  readonly randomness: Randomness;
}

/** The most operations in one transaction of the store. */
const operationsMax = 100;

/**
 * If one of a transaction's objects already exists, that transaction does nothing. The caller must then check what is
 * missing.
 */
export async function createTogether(
  { client, clock, randomness }: Creating,
  all: readonly NewObject[],
  signal: AbortSignal,
): Promise<void> {
  const creationTimestamp = timestamp(clock.wallMs());
  const entries = all.map(({ kind, object }) => {
    const { name, namespace = '' } = object.metadata;
    const metadata = { ...object.metadata, uid: newUid(randomness), creationTimestamp };
    return { key: objectKey({ kind, namespace, name }), value: encodeStored({ ...object, metadata }) };
  });
  for (let start = 0; start < entries.length; start += operationsMax) {
    const some = entries.slice(start, start + operationsMax);
    await client.kv.txn(
      {
        compare: some.map(({ key }) => ({ key, target: 'createRevision', result: 'equal', operand: 0 })),
        success: some.map((entry) => ({ type: 'put', ...entry })),
      },
      { signal },
    );
  }
}
