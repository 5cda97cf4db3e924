/**
 * Generates unary gRPC load with h2load, and verifies after each round that the calls succeeded.
 *
 * There are two checks. Each write increments the revision, so after a round the revision must have risen by the number
 * of responses, plus at most the calls still in flight at the end. Also, the total response bytes must match that many
 * complete responses; a gRPC error has no message body, so errors make the total too small.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Teardown } from '#support/cluster.js';
import { type LoadResult, type LoadShape, runH2load } from './h2load.ts';
import { keyAt, rotateKeys } from './key-rotation.ts';
import { callLean, connectLean } from './lean-client.ts';
import { findKeyOffsets } from './messages.ts';
import { type Leader, type Side, findLeader, readStoreRevision } from '../sides.ts';

export interface UnaryRow extends LoadShape {
  readonly name: string;
  readonly path: string;
  /** The gRPC frame of the request. It must use `keyAt(0)` as its key, which the generator replaces with other keys. */
  readonly frame: Buffer;
  readonly keys: 'different' | 'one';
  /** True if each call is a write that increments the store's revision by one. */
  readonly writes: boolean;
  /**
   * True if the load is so high that the server is expected to reject some calls. Only the writes that took effect are
   * then counted.
   */
  readonly overload?: boolean;
  /**
   * The number of keys that the store is filled with before the load starts. `valueBytes` is the size of each value.
   */
  readonly keyCount: number;
  readonly valueBytes: number;
}

interface Round {
  readonly seconds: number;
  /**
   * The request rate per second. Default: as fast as responses arrive. Latencies are recorded only if a rate is set.
   */
  readonly rate?: number;
}

export interface Generator {
  /**
   * Runs one round of load against the leader of the given store.
   * @throws Error if any call failed or did not take effect
   */
  load(side: Side, round: Round): Promise<LoadResult>;
}

export function openGenerator(scope: Teardown, row: UnaryRow): Generator {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-bench-load-'));
  scope.teardown(() => rmSync(directory, { recursive: true, force: true }));
  const bodyFile = join(directory, 'body');
  const logFile = join(directory, 'log');
  return {
    async load(side, round) {
      writeFileSync(bodyFile, row.frame);
      // Delete the previous round's log, because h2load appends to an existing file.
      rmSync(logFile, { force: true });
      const stopRotation = row.keys === 'different' ? rotateKeys(bodyFile, row) : undefined;
      try {
        const log = round.rate === undefined ? {} : { logFile };
        return await checkedLoad(scope, { side, row, bodyFile, ...round, ...log });
      } finally {
        stopRotation?.();
      }
    },
  };
}

/**
 * Returns the per-connection limit on calls in flight for a fixed-rate load. It is ten times the normal limit, so that
 * slow responses do not reduce the request rate. A benchmark that measures exactly one call in flight keeps that limit.
 */
function inFlightAtRate({ connections, inFlight }: LoadShape): number {
  return connections * inFlight === 1 ? 1 : inFlight * 10;
}

interface CheckedLoad {
  readonly side: Side;
  readonly row: UnaryRow;
  readonly bodyFile: string;
  readonly seconds: number;
  readonly rate?: number;
  readonly logFile?: string;
}

async function checkedLoad(scope: Teardown, { side, row, bodyFile, ...load }: CheckedLoad): Promise<LoadResult> {
  const leader = await findLeader(side);
  const bytesBefore = await wholeAnswerBytes(leader, row);
  const before = await readStoreRevision(side);
  const { path, connections } = row;
  const inFlight = load.rate === undefined ? row.inFlight : inFlightAtRate(row);
  const result = await runH2load(scope, { endpoint: leader.endpoint, path, bodyFile, connections, inFlight, ...load });
  const open = connections * inFlight;
  const risen = (await readStoreRevision(side)) - before;
  if (row.overload === true && row.writes) {
    const effective = Math.min(risen, result.answered);
    return { ...result, answered: effective, perSecond: (result.perSecond * effective) / result.answered };
  }
  const [least, most] = row.writes ? [result.answered, result.answered + open] : [0, 0];
  if (risen < least || risen > most)
    throw new Error(
      `got ${result.answered} responses, but the revision rose by ${risen} (expected ${least} to ${most})`,
    );
  const bytes = [...bytesBefore, ...(await wholeAnswerBytes(leader, row))];
  const [smallest, largest] = [Math.min(...bytes), Math.max(...bytes)];
  const { answered, dataBytes } = result;
  if (dataBytes < answered * smallest || dataBytes > (answered + open) * largest)
    throw new Error(
      `${answered} responses of ${smallest} to ${largest} bytes cannot add up to ${dataBytes} bytes, so some must have been errors`,
    );
  return result;
}

/**
 * Returns the sizes in bytes of successful responses to the benchmark's request, by sending it and checking the gRPC
 * status. It uses both the first and the last key, because their revisions, and so their response sizes, differ.
 */
async function wholeAnswerBytes({ endpoint }: Leader, { path, frame, keys, keyCount }: UnaryRow): Promise<number[]> {
  const connection = await connectLean(endpoint);
  try {
    const indexes = keys === 'one' ? [0] : [0, keyCount - 1];
    const calls = indexes.map((index) => callLean(connection, path, withKey(frame, index)));
    const grpcHead = 5;
    return (await Promise.all(calls)).map((answer) => answer.length + grpcHead);
  } finally {
    connection.close();
  }
}

function withKey(frame: Buffer, index: number): Buffer {
  const copy = Buffer.from(frame);
  for (const offset of findKeyOffsets(frame, keyAt(0))) copy.write(keyAt(index), offset, 'latin1');
  return copy;
}
