/**
 * Creates many of the API server's built-in objects in a few transactions. Creating them one by one through the
 * registry would add half a second to a cluster's first start.
 */
import { type Kind, type KubeObject, newUid, timestamp } from '@flotilla/api';
import type { Clock, Randomness } from '@flotilla/base';
import type { EtcdClient } from '@flotilla/store-client';
import { encodeStored } from '../cache/version.ts';
import { objectKey } from '../store/keys.ts';

export interface NewObject {
  readonly kind: Kind;
  /** The object in its stored form, without the UID and the creation timestamp. */
  readonly object: KubeObject;
}

export interface Creating {
  readonly client: EtcdClient;
  readonly clock: Clock;
  readonly randomness: Randomness;
}

/** Maximum number of operations in one store transaction. */
const operationsMax = 100;

/**
 * Creates objects directly in the store, in batches. If any object of a batch already exists, that whole batch is
 * skipped, so the caller must check afterwards which objects are still missing.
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
