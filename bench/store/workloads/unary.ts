/**
 * Runs the benchmarks of unary gRPC calls. h2load sends all calls to the leader of a store that contains 10,000 keys.
 */
import type { Teardown } from '#support/cluster.js';
import { withScope } from '#support/scope.js';
import { type UnaryRow, openGenerator } from '../load/generator.ts';
import { fill } from '../load/preload.ts';
import type { StoreBenchmark, StoreContext, StoreRow } from '../row.ts';
import { findLeader, startSides } from '../sides.ts';
import { throughputThenLatency } from './throughput.ts';

/**
 * The duration of the unmeasured warm-up load. It is long enough for V8 to compile the member's request handling code.
 */
export const warmUpSeconds = 6;
/**
 * The longer warm-up for benchmarks with one call in flight. In those, V8 keeps compiling rarely run code, such as
 * heartbeats, for about this long, which would disturb the measurement.
 */
const warmUpSecondsOfOne = 25;
/**
 * The factor by which the number of rounds is multiplied for benchmarks with one call in flight. Their results depend
 * on which CPU core happens to wake up for each step, so medians of only five rounds differ by about 10 %.
 */
const roundsOfOnePerRun = 3;

export function unaryBenchmark(rows: readonly UnaryRow[]): StoreBenchmark {
  return {
    async run(context) {
      const measured: StoreRow[] = [];
      for (const row of rows) measured.push(...(await withScope((scope) => measureRow(scope, row, context))));
      return measured;
    },
  };
}

async function measureRow(scope: Teardown, row: UnaryRow, context: StoreContext): Promise<readonly StoreRow[]> {
  const { runs, seconds, say, commands } = context;
  const sides = await startSides(scope, commands);
  for (const side of sides) await fill(await findLeader(side), row);
  const generator = openGenerator(scope, row);
  const isOne = row.connections * row.inFlight === 1;
  for (const side of sides) await generator.load(side, { seconds: isOne ? warmUpSecondsOfOne : warmUpSeconds });
  return throughputThenLatency({
    name: row.name,
    runs: isOne ? runs * roundsOfOnePerRun : runs,
    sides,
    say,
    drive: (side, rate) => generator.load(side, { seconds, ...(rate === undefined ? {} : { rate }) }),
  });
}
