/**
 * Tests that an idle cluster uses few resources. It counts how often the cluster's processes wake up, because unlike
 * CPU time, that number does not rise on a busy machine.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { sized } from '@flotilla/base/test/support/test-run';
import type { Test } from 'tap';
import type { Cluster } from '../../support/cluster.ts';
import { readProcessActivity } from '../../support/processes.ts';

/**
 * The limit on wake-ups per second for all processes together. About 80 is normal. Two optimizations bring the rate
 * down from 125: kubelets and election candidates coalesce their lease renewals, and store members sleep between
 * heartbeats.
 */
const maxWakeUpsPerSecond = 100;
const windowMs = 5000;
/**
 * The number of measurement windows. The test uses their median, which ignores the end of the startup and any election
 * on a busy machine.
 */
const windows = sized({ small: 9, full: 25 });

/** Asserts that the cluster's processes rarely wake up. The cluster must be freshly started and have no pods. */
export async function testIdle(t: Test, cluster: Cluster): Promise<void> {
  const { pid, processes } = cluster.running();
  const pids = [pid, ...processes.map(({ name }) => cluster.pidOf(name))];
  const wakeUps = (): number => pids.reduce((sum, one) => sum + readProcessActivity(one).wakeUps, 0);
  const rates: number[] = [];
  while (rates.length < windows) {
    const [before, startMs] = [wakeUps(), performance.now()];
    await delay(windowMs);
    rates.push(Math.round(((wakeUps() - before) * 1000) / (performance.now() - startMs)));
  }
  const median = rates.toSorted((a, b) => a - b)[windows >> 1] ?? Infinity;
  t.ok(median <= maxWakeUpsPerSecond, `wake-ups a second: ${rates.join(', ')}`);
}
