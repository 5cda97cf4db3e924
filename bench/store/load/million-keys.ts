/**
 * Loads a million keys with 256-byte values into a store. They are sent to the leader in transactions of 100 puts, with
 * 16 transactions in flight.
 */
import { callLean, connectLean } from './lean-client.ts';
import { paths, putAllFrame } from './messages.ts';
import { generateValue } from './preload.ts';
import { type Side, findLeader, readStoreRevision } from '../sides.ts';

export const keyCount = 1_000_000;
export const valueBytes = 256;
/** The common prefix of the million keys. They are all in the range `[prefix, prefixEnd)`. */
export const prefix = 'bench/million/';
export const prefixEnd = 'bench/million0';
const keysInTxn = 100;
const inFlight = 16;
const connectionCount = 4;

export function millionKey(index: number): string {
  return `${prefix}${String(index).padStart(8, '0')}`;
}

/**
 * Writes all million keys, overwriting them if they already exist.
 * @returns the throughput in keys per second
 */
export async function loadMillion(side: Side): Promise<number> {
  const { endpoint } = await findLeader(side);
  const connections = await Promise.all(Array.from({ length: connectionCount }, () => connectLean(endpoint)));
  const value = generateValue(valueBytes);
  const before = await readStoreRevision(side);
  let next = 0;
  const startMs = performance.now();
  const putSome = async (_: unknown, worker: number): Promise<void> => {
    const connection = connections[worker % connectionCount];
    while (connection && next < keyCount) {
      const from = next;
      next += keysInTxn;
      const pairs = Array.from({ length: keysInTxn }, (__, i) => ({ key: millionKey(from + i), value }));
      await callLean(connection, paths.txn, putAllFrame(pairs));
    }
  };
  try {
    await Promise.all(Array.from({ length: inFlight }).map(putSome));
  } finally {
    for (const connection of connections) connection.close();
  }
  const seconds = (performance.now() - startMs) / 1000;
  const risen = (await readStoreRevision(side)) - before;
  if (risen !== keyCount / keysInTxn)
    throw new Error(`${keyCount / keysInTxn} transactions raised the revision by ${risen}`);
  return keyCount / seconds;
}
