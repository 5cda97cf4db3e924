/**
 * Makes a large cluster in a fraction of the time that growing it would take: the stored objects of one namespace, whose pods the real
 * controllers have created, are copied into other namespaces straight in the store. No controller may run meanwhile, because it would
 * see owners without their pods.
 */
import { pods } from '@flotilla/api';
import { prefixRange } from '@flotilla/store-client';
import type { Clients } from '../scheduler/copies.ts';

export const modelNamespace = 'model-namespace';

interface StoredEntry {
  readonly key: string;
  readonly value: string;
}

const putsPerTransaction = 100;
const transactionsAheadMax = 10;

/** Reads the namespace that serves as the model for the copies, and all its objects except for Events. */
export async function readModel({ store }: Clients): Promise<readonly StoredEntry[]> {
  const { kvs } = await store.kv.range({ ...prefixRange('/registry/'), keysOnly: true });
  const keys = kvs.map(({ key }) => Buffer.from(key).toString());
  const model: StoredEntry[] = [];
  for (const key of keys.filter((one) => one.includes(`/${modelNamespace}`) && !one.startsWith('/registry/events/'))) {
    for (const { value } of (await store.kv.range({ key })).kvs)
      model.push({ key, value: Buffer.from(value).toString() });
  }
  return model;
}

interface Copy {
  /**
   * The number of this copy, starting at 1. It determines the name of the new namespace and the UIDs of its objects.
   */
  readonly number: number;
  /** Given the number of the node that an original pod runs on, returns the number of the node for that pod's copy. */
  readonly nodeFor: (modelNode: number) => number;
}

/** Writes a copy of the objects in `model` directly to the store, as the namespace `load-NUMBER`. */
export async function storeCopy(
  { client, store }: Clients,
  model: readonly StoredEntry[],
  { number, nodeFor }: Copy,
): Promise<void> {
  const uidMark = number.toString(16).padStart(4, '0');
  const copied = (text: string): string =>
    text
      .replaceAll(modelNamespace, `load-${number}`)
      .replace(/(?<=[\da-f]{8})-[\da-f]{4}-(?=4[\da-f]{3}-)/g, `-${uidMark}-`)
      .replace(/"simulated-(\d+)"/g, (_, node: string) => `"simulated-${nodeFor(Number(node))}"`);
  const puts = model.map(({ key, value }) => ({ type: 'put', key: copied(key), value: copied(value) }) as const);
  while (puts.length > 0) {
    const transactions = Array.from({ length: transactionsAheadMax }, () => puts.splice(0, putsPerTransaction));
    await Promise.all(transactions.map((success) => store.kv.txn({ compare: [], success })));
    // This list request waits until the API server has cached the objects written so far, so the server cannot fall
    // behind.
    await client.resource(pods).list({ namespace: modelNamespace, limit: 1 });
  }
}
