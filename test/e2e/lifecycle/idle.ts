/** An idle cluster costs little. This counts how often its processes wake up, which a busy machine does not raise as it does CPU time. */
import { setTimeout as delay } from 'node:timers/promises';
import { sized } from '@flotilla/base/test/support/test-run';
import type { Test } from 'tap';
import type { Cluster } from '../support/cluster.ts';
import { readProcessActivity } from '../support/processes.ts';
import { median } from '../support/timing.ts';

/** About 80 are normal. It is 125 if kubelets and candidates don't coalesce their lease renewals, and members wake between heartbeats. */
const maxWakeUpsPerSecond = 100;
const windowMs = 5000;
/** The median leaves out the end of the startup, and an election on a busy machine. */
const windows = sized({ small: 9, full: 25 });

/** Needs a fresh cluster without pods. */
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
  t.ok(median(rates) <= maxWakeUpsPerSecond, `wake-ups a second: ${rates.join(', ')}`);
}
