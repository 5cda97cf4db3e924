/**
 * Benchmarks a mix of 80 % linearizable reads and 20 % puts on varying keys, with 100 calls in flight: ten on each of
 * ten connections, spread over all members. It uses `lean-client.ts` because h2load cannot mix request types. Every
 * response must have status OK and contain a message, and the revision must rise by the number of puts.
 */
import type { Teardown } from '#support/cluster.js';
import { withScope } from '#support/scope.js';
import { keyAt, keyPrefix, keySpace } from '../load/key-rotation.ts';
import { type LeanConnection, connectLean } from '../load/lean-client.ts';
import { findKeyOffsets, paths, putFrame, rangeFrame } from '../load/messages.ts';
import { fill, generateValue } from '../load/preload.ts';
import type { StoreBenchmark, StoreContext, StoreRow } from '../row.ts';
import { type Side, findLeader, readStoreRevision, startSides } from '../sides.ts';
import { type Driven, throughputThenLatency } from './throughput.ts';

const name = 'mixed 80 % reads, 20 % puts, all members';
const connectionCount = 10;
const inFlight = 10;
const valueBytes = 256;
/** Every `putEvery`-th call is a put. The other calls are reads. */
const putEvery = 5;
const stride = 7_919;
const warmUpSeconds = 1.5;
const paceMs = 10;

/** A pre-encoded request. For each call, different key digits are written into a copy of `frame` at `offset`. */
interface Template {
  readonly path: string;
  readonly frame: Buffer;
  readonly offset: number;
}

function templateOf(path: string, frame: Buffer): Template {
  return { path, frame, offset: (findKeyOffsets(frame, keyAt(0))[0] ?? 0) + keyPrefix.length };
}

const put = templateOf(paths.put, putFrame({ key: keyAt(0), value: generateValue(valueBytes) }));
const range = templateOf(paths.range, rangeFrame({ key: keyAt(0) }));

/** Sends the mixed reads and puts, and records their successes, failures and latencies. */
class MixedLoad {
  calls = 0;
  puts = 0;
  answered = 0;
  failed = 0;
  /** The latency in milliseconds of each call that was started during the measured time. */
  readonly latenciesMs: number[] = [];

  call(connection: LeanConnection, onEnd: () => void): void {
    const { path, frame, offset } = this.calls % putEvery === 0 ? put : range;
    if (path === paths.put) this.puts++;
    const request = Buffer.from(frame);
    request.write(String((this.calls * stride) % keySpace).padStart(6, '0'), offset, 'latin1');
    this.calls++;
    const startMs = performance.now();
    let messages = 0;
    const end = (ok: boolean): void => {
      if (ok && messages === 1) this.answered++;
      else this.failed++;
      this.latenciesMs.push(performance.now() - startMs);
      onEnd();
    };
    connection.open(path, request, { message: () => messages++, end }, true);
  }
}

/**
 * Keeps `inFlight` calls in flight on each connection for `seconds`.
 * @returns the number of successful responses received within that time
 */
async function runFreely(load: MixedLoad, connections: readonly LeanConnection[], seconds: number): Promise<number> {
  let over = false;
  let open = 0;
  let answeredInTime = 0;
  await new Promise<void>((resolve) => {
    const next = (connection: LeanConnection): void => {
      open++;
      load.call(connection, () => {
        open--;
        // Stop sending after the first failure, because a failure invalidates the round.
        if (!over && load.failed === 0) return next(connection);
        if (open > 0) return;
        clearTimeout(end);
        resolve();
      });
    };
    const end = setTimeout(() => {
      over = true;
      answeredInTime = load.answered;
      if (open === 0) resolve();
    }, seconds * 1000);
    for (const connection of connections) for (let i = 0; i < inFlight; i++) next(connection);
  });
  return answeredInTime;
}

/**
 * Sends calls at a fixed rate for `seconds`, in bursts at the same interval that h2load uses.
 * @returns the number of successful responses received within that time
 */
async function runAtRate(
  load: MixedLoad,
  connections: readonly LeanConnection[],
  { rate, seconds }: { readonly rate: number; readonly seconds: number },
): Promise<number> {
  let open = 0;
  let sent = 0;
  let answeredInTime = 0;
  let over = false;
  const startMs = performance.now();
  await new Promise<void>((resolve) => {
    const pace = setInterval(() => {
      const elapsed = (performance.now() - startMs) / 1000;
      if (elapsed >= seconds) {
        clearInterval(pace);
        over = true;
        answeredInTime = load.answered;
        if (open === 0) resolve();
        return;
      }
      for (const due = Math.round(elapsed * rate); sent < due; sent++) {
        const connection = connections[sent % connections.length];
        if (!connection) return;
        open++;
        load.call(connection, () => {
          if (--open === 0 && over) resolve();
        });
      }
    }, paceMs);
  });
  return answeredInTime;
}

async function checkedLoad(side: Side, seconds: number, rate?: number): Promise<Driven> {
  const { endpoints } = side.store;
  const connections = await Promise.all(
    Array.from({ length: connectionCount }, (_, i) => connectLean(endpoints[i % endpoints.length] ?? '')),
  );
  try {
    const before = await readStoreRevision(side);
    const load = new MixedLoad();
    const cpuBefore = process.cpuUsage();
    const answered = await (rate === undefined
      ? runFreely(load, connections, seconds)
      : runAtRate(load, connections, { rate, seconds }));
    const { user, system } = process.cpuUsage(cpuBefore);
    if (load.failed > 0) throw new Error(`${load.failed} of ${load.calls} calls failed`);
    const risen = (await readStoreRevision(side)) - before;
    if (risen !== load.puts) throw new Error(`${load.puts} puts, but the revision rose by ${risen}`);
    const latenciesMs = load.latenciesMs.sort((a, b) => a - b);
    return { perSecond: answered / seconds, latenciesMs, generatorCpuSeconds: (user + system) / 1e6 };
  } finally {
    for (const connection of connections) connection.close();
  }
}

async function measure(scope: Teardown, context: StoreContext): Promise<readonly StoreRow[]> {
  const { runs, seconds, say, commands } = context;
  const sides = await startSides(scope, commands);
  for (const side of sides) {
    await fill(await findLeader(side), { keyCount: keySpace, valueBytes });
    await checkedLoad(side, warmUpSeconds);
  }
  return throughputThenLatency({
    name,
    runs,
    sides,
    say,
    drive: (side, rate) => checkedLoad(side, seconds, rate),
  });
}

export const benchmark: StoreBenchmark = {
  run: (context) => withScope((scope) => measure(scope, context)),
};
