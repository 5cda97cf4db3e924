/**
 * Benchmarks 200 watches on one collection, where every change is delivered to all of them. It measures the throughput
 * in events per second when changes are made as fast as they can be delivered, and the latency from sending a change to
 * receiving its event when changes are made one at a time.
 */
import { pairwiseRatios, summarizeSamples } from '../statistics.ts';
import type { Connection } from './connection.ts';
import type { ApiSide } from './sides.ts';
import { printResult } from './printed-results.ts';

const watchers = 200;
/** The number of concurrent writers, and the limit on changes whose events have not yet reached all watchers. */
const inFlight = 8;

interface Measured {
  readonly eventsPerSecond: number;
  readonly p99Ms: number;
}

/**
 * Measures watch throughput and p99 latency, and prints one table row for each. `suffix` is appended to the row names.
 */
export async function measureWatches(
  sides: readonly ApiSide[],
  { runs, seconds, suffix }: { readonly runs: number; readonly seconds: number; readonly suffix: string },
): Promise<void> {
  const results = sides.map((): Measured[] => []);
  // Run one unmeasured warm-up round first, as the other API benchmarks do.
  for (const side of sides) await measure(side, seconds);
  for (let run = 0; run < runs; run++) {
    for (const [i, side] of sides.entries()) results[i]?.push(await measure(side, seconds));
  }
  const rows = [
    { name: 'events/s', of: ({ eventsPerSecond }: Measured) => eventsPerSecond },
    { name: 'p99, ms', of: ({ p99Ms }: Measured) => p99Ms },
  ];
  for (const { name, of } of rows) {
    const [ours = [], theirs = []] = results.map((samples) => samples.map(of));
    const { median, min, max } = summarizeSamples(pairwiseRatios(ours, theirs));
    const values = [ours, theirs].map((samples) => summarizeSamples(samples).median.toFixed(0)).join(' | ');
    const ratio = `${median.toFixed(2)} (${min.toFixed(2)} to ${max.toFixed(2)})`;
    printResult(`| ${watchers} watches: ${name}${suffix} | ${values} | ${ratio} | |\n`);
  }
}

/** Counts received watch events, and lets callers wait until the count reaches a given number. */
class Arrivals {
  count = 0;
  readonly #waiting: { readonly count: number; resolve(): void }[] = [];

  add(): void {
    this.count++;
    while (this.#waiting[0] && this.#waiting[0].count <= this.count) this.#waiting.shift()?.resolve();
  }

  /** Resolves when at least `count` events have arrived. Successive calls must not pass a lower count. */
  reach(count: number): Promise<void> {
    if (this.count >= count) return Promise.resolve();
    return new Promise((resolve) => this.#waiting.push({ count, resolve }));
  }
}

async function measure(side: ApiSide, seconds: number): Promise<Measured> {
  const writers = await Promise.all(Array.from({ length: inFlight }, () => side.connect()));
  const [first] = writers;
  if (!first) throw new Error('no connection');
  const { body } = await first.send('GET', `${side.path}?limit=1`);
  const { metadata } = JSON.parse(body().toString()) as { readonly metadata: { readonly resourceVersion: string } };
  const arrivals = new Arrivals();
  const latencies: number[] = [];
  let sentMs: number | undefined;
  const onEvent = (): void => {
    if (sentMs !== undefined) latencies.push(performance.now() - sentMs);
    arrivals.add();
  };
  const watches = await Promise.all(
    Array.from({ length: watchers }, () => side.watch(metadata.resourceVersion, onEvent)),
  );
  let changes = 0;
  const change = async (connection: Connection): Promise<void> => {
    const number = changes++;
    const patch = JSON.stringify({ data: { change: `${metadata.resourceVersion}-${number}` } });
    const path = `${side.path}/listed-${number % 100}`;
    const { code } = await connection.send('PATCH', path, patch, 'application/merge-patch+json');
    if (code !== 200) throw new Error(`a PATCH request failed with status ${code}`);
  };

  const startMs = performance.now();
  const write = async (connection: Connection): Promise<void> => {
    while (performance.now() < startMs + seconds * 1_000) {
      await change(connection);
      await arrivals.reach((changes - inFlight) * watchers);
    }
  };
  await Promise.all(writers.map(write));
  await arrivals.reach(changes * watchers);
  const eventsPerSecond = (arrivals.count * 1_000) / (performance.now() - startMs);

  const endMs = performance.now() + seconds * 1_000;
  while (performance.now() < endMs) {
    sentMs = performance.now();
    await change(first);
    await arrivals.reach(changes * watchers);
  }
  for (const one of [...watches, ...writers]) one.close();
  latencies.sort((a, b) => a - b);
  return { eventsPerSecond, p99Ms: latencies[Math.floor(latencies.length * 0.99)] ?? NaN };
}
