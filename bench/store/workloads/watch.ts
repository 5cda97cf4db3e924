/**
 * Benchmarks 1,000 watches on one prefix, both in 10 streams and in 1,000 streams, over 10 connections to the leader.
 * For each layout it measures events delivered per second while one writer writes as fast as delivery allows. It also
 * measures event latency, from sending a put to its arrival at each watch, at a low fixed rate of puts.
 *
 * The writer stays only a few puts ahead of event delivery. More would just fill the servers' buffers and turn the
 * watches into slow, unsynced ones, without increasing throughput. Since there is only one writer, each watch must see
 * consecutive revisions; a gap, a duplicate or a missing event invalidates the round.
 */
import { errorMessageOf } from '@flotilla/base';
import type { Teardown } from '#support/cluster.js';
import { withScope } from '#support/scope.js';
import { keyAt, keyPrefix, keyPrefixEnd, keySpace } from '../load/key-rotation.ts';
import { type LeanConnection, callLean, connectLean, deferred } from '../load/lean-client.ts';
import { FieldReader, paths, putFrame, watchFrame } from '../load/messages.ts';
import { generateValue } from '../load/preload.ts';
import type { StoreBenchmark, StoreContext, StoreRow } from '../row.ts';
import { type Side, findLeader, startSides } from '../sides.ts';
import { inRounds, percentile } from '../rounds.ts';

const watches = 1_000;
const connectionCount = 10;
const valueBytes = 256;
const putsAhead = 16;
const modestPutsPerSecond = 20;
/**
 * The minimum duration of a latency round. It allows for 200 puts; with fewer, the p99 would just be the latency of the
 * single slowest put.
 */
const modestSeconds = 10;
const warmUpSeconds = 2;

const shapes = [
  { name: 'watch: 1,000 watches in 10 streams', streams: 10 },
  { name: 'watch: 1,000 watches in 1,000 streams', streams: 1_000 },
] as const;

const message = new FieldReader();
const event = new FieldReader();
const keyValue = new FieldReader();

/** Parses the ASCII decimal digits in the range `[start, end)` of `bytes` as a number. */
function numberAt(bytes: Buffer, start: number, end: number): number {
  let value = 0;
  for (let at = start; at < end; at++) value = value * 10 + (bytes[at] ?? 0) - 0x30;
  return value;
}

/** Opens the watches of one round, counts their events, and checks that each watch sees consecutive revisions. */
class Watches {
  created = 0;
  delivered = 0;
  fault: string | undefined;
  /** Called for each watch event with the numeric suffix of the event's key. */
  onEvent: (key: number) => void = () => undefined;
  /** Called after each watch response has been processed, and when a watch fails. */
  onProgress: () => void = () => undefined;

  /** The last revision that each watch has seen. */
  readonly #seen = new Float64Array(watches);
  #closing = false;

  constructor(revision: number) {
    this.#seen.fill(revision);
  }

  /**
   * Opens one watch stream with `count` watches. `from` is the index of its first watch among all watches of the round.
   */
  open(connection: LeanConnection, { from, count }: { readonly from: number; readonly count: number }): void {
    const request = watchFrame(keyPrefix, keyPrefixEnd);
    const stream = connection.open(
      paths.watch,
      request,
      {
        message: (bytes) => this.#onMessage(bytes, from),
        end: () => {
          if (!this.#closing) this.fail('a watch stream ended');
        },
      },
      false,
    );
    for (let i = 1; i < count; i++) connection.send(stream, request);
  }

  close(): void {
    this.#closing = true;
  }

  #onMessage(bytes: Buffer, from: number): void {
    let watchId = 0;
    message.reset(bytes, 0, bytes.length);
    while (message.next()) {
      if (message.field === 2) watchId = message.value;
      else if (message.field === 3) this.created++;
      else if (message.field === 4) this.fail('a watch was cancelled');
      else if (message.field === 11) this.#onEvent(from + watchId, bytes, message.start, message.end);
    }
    this.onProgress();
  }

  #onEvent(watch: number, bytes: Buffer, start: number, end: number): void {
    let revision = 0;
    let key = 0;
    event.reset(bytes, start, end);
    while (event.next()) {
      if (event.field !== 2) continue;
      keyValue.reset(bytes, event.start, event.end);
      while (keyValue.next()) {
        if (keyValue.field === 1) key = numberAt(bytes, keyValue.start + keyPrefix.length, keyValue.end);
        if (keyValue.field !== 3) continue;
        revision = keyValue.value;
        break;
      }
    }
    const last = this.#seen[watch] ?? NaN;
    if (revision !== last + 1) this.fail(`watch ${watch} got revision ${revision} after ${last}`);
    this.#seen[watch] = revision;
    this.delivered++;
    this.onEvent(key);
  }

  fail(fault: string): void {
    this.fault ??= fault;
    this.onProgress();
  }
}

interface WatchedRound {
  readonly eventsPerSecond: number;
  /** The latency of each event in milliseconds, in ascending order. */
  readonly latenciesMs: Float64Array;
  readonly generatorCpuSeconds: number;
}

interface Writing {
  readonly seconds: number;
  /** The fixed rate of puts. Default: as fast as the events can be delivered. */
  readonly putsPerSecond?: number;
}

async function watchedRound(side: Side, streams: number, writing: Writing): Promise<WatchedRound> {
  const { endpoint } = await findLeader(side);
  const connections = await Promise.all(Array.from({ length: connectionCount + 1 }, () => connectLean(endpoint)));
  const [writer, ...readers] = connections;
  if (!writer) throw new Error('there is no writer');
  const { header } = await side.client.kv.range({ key: keyAt(0), countOnly: true });
  const open = new Watches(header.revision);
  try {
    const count = watches / streams;
    for (let i = 0; i < streams; i++) {
      const reader = readers[i % readers.length];
      if (reader) open.open(reader, { from: i * count, count });
    }
    await progress(open, () => open.created === watches);
    return await writeAndFollow(writer, open, writing);
  } finally {
    open.close();
    for (const connection of connections) connection.close();
  }
}

/**
 * Waits until `holds` returns true, checking it again after each watch response.
 * @throws Error if a watch fails
 */
async function progress(open: Watches, holds: () => boolean): Promise<void> {
  const { promise, resolve, reject } = deferred<void>();
  const look = (): void => {
    if (open.fault !== undefined) reject(new Error(open.fault));
    else if (holds()) resolve();
  };
  open.onProgress = look;
  look();
  await promise;
}

async function writeAndFollow(
  writer: LeanConnection,
  open: Watches,
  { seconds, putsPerSecond }: Writing,
): Promise<WatchedRound> {
  const value = generateValue(valueBytes);
  /** The time at which the latest put for each key was sent, indexed by key number. */
  const sentMs = new Float64Array(keySpace);
  const latencies: number[] = [];
  open.onEvent = (key) => latencies.push(performance.now() - (sentMs[key] ?? NaN));
  const puts: Promise<void>[] = [];
  const put = async (): Promise<void> => {
    const key = puts.length % keySpace;
    sentMs[key] = performance.now();
    try {
      await callLean(writer, paths.put, putFrame({ key: keyAt(key), value }));
    } catch (error) {
      open.fail(errorMessageOf(error));
    }
  };
  const cpuBefore = process.cpuUsage();
  const startMs = performance.now();
  const inTime = (): boolean => performance.now() - startMs < seconds * 1000;
  if (putsPerSecond === undefined) {
    while (inTime()) {
      while (puts.length * watches < open.delivered + putsAhead * watches) puts.push(put());
      const before = open.delivered;
      await progress(open, () => open.delivered >= before + watches || open.delivered === puts.length * watches);
    }
  } else {
    const { promise, resolve } = deferred<void>();
    const pace = setInterval(() => {
      if (inTime()) return void puts.push(put());
      clearInterval(pace);
      resolve();
    }, 1000 / putsPerSecond);
    await promise;
  }
  const elapsed = (performance.now() - startMs) / 1000;
  const { delivered } = open;
  const { user, system } = process.cpuUsage(cpuBefore);
  await Promise.all(puts);
  await progress(open, () => open.delivered >= puts.length * watches);
  return {
    eventsPerSecond: delivered / elapsed,
    latenciesMs: Float64Array.from(latencies).sort(),
    generatorCpuSeconds: (user + system) / 1e6,
  };
}

interface Shape {
  readonly name: string;
  readonly streams: number;
}

async function measureShape(
  scope: Teardown,
  { name, streams }: Shape,
  context: StoreContext,
): Promise<readonly StoreRow[]> {
  const { runs, seconds, say, commands } = context;
  const sides = await startSides(scope, commands);
  const rounds = { runs, sides, say };
  for (const side of sides) await watchedRound(side, streams, { seconds: warmUpSeconds });
  const throughput = await inRounds({
    ...rounds,
    rows: [{ name, unit: 'events/s' }],
    load: async (side) => {
      const { eventsPerSecond, generatorCpuSeconds } = await watchedRound(side, streams, { seconds });
      return { values: [eventsPerSecond], generatorCpuSeconds };
    },
  });
  const note = `at ${modestPutsPerSecond} puts/s`;
  const writing = { seconds: Math.max(seconds, modestSeconds), putsPerSecond: modestPutsPerSecond };
  const latencies = await inRounds({
    ...rounds,
    rows: ['p50', 'p99'].map((which) => ({ name: `${name}: event latency ${which}`, unit: 'ms', note })),
    load: async (side) => {
      const { latenciesMs, generatorCpuSeconds } = await watchedRound(side, streams, writing);
      return { values: [percentile(latenciesMs, 0.5), percentile(latenciesMs, 0.99)], generatorCpuSeconds };
    },
  });
  return [...throughput, ...latencies];
}

export const benchmark: StoreBenchmark = {
  async run(context) {
    const rows: StoreRow[] = [];
    for (const shape of shapes) rows.push(...(await withScope((scope) => measureShape(scope, shape, context))));
    return rows;
  },
};
