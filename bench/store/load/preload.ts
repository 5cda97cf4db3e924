/** Preloads the store before a benchmark with all the keys that the load will use. All values have the same size. */
import { keyAt } from './key-rotation.ts';
import { callLean, connectLean } from './lean-client.ts';
import { paths, putAllFrame } from './messages.ts';
import type { Leader } from '../sides.ts';

/**
 * The maximum number of puts per transaction, chosen to be somewhat below the server's limit on operations in a
 * transaction.
 */
const keysInTxn = 100;
const inFlight = 8;

/**
 * Returns a deterministic pseudo-random value of the given size. Zeros or a repeated letter would compress
 * unrealistically well.
 */
export function generateValue(bytes: number): Buffer {
  const value = Buffer.alloc(bytes);
  for (let i = 0, state = 1; i < bytes; i++) {
    state = (state * 48_271) % 2_147_483_647;
    value[i] = state & 0xff;
  }
  return value;
}

export interface Filling {
  readonly keyCount: number;
  readonly valueBytes: number;
}

export async function fill({ endpoint }: Leader, { keyCount, valueBytes }: Filling): Promise<void> {
  const value = generateValue(valueBytes);
  const inTxn = Math.max(1, Math.min(keysInTxn, Math.floor(1_000_000 / (valueBytes + 100))));
  const connection = await connectLean(endpoint);
  let next = 0;
  const putSome = async (): Promise<void> => {
    while (next < keyCount) {
      const from = next;
      next = Math.min(keyCount, next + inTxn);
      const pairs = Array.from({ length: next - from }, (_, i) => ({ key: keyAt(from + i), value }));
      await callLean(connection, paths.txn, putAllFrame(pairs));
    }
  };
  try {
    await Promise.all(Array.from({ length: inFlight }, putSome));
  } finally {
    connection.close();
  }
}
