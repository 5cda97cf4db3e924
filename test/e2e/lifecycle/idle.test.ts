/** An idle cluster costs little: it is counted how often its processes wake, which a busy machine does not change. */
import { setTimeout as delay } from 'node:timers/promises';
import t from 'tap';
import { startCluster } from '../support/cluster.ts';
import { activityOf } from '../support/processes.ts';

/** Some 80 a second; 125 when nodes and candidates renew their leases each at its own time, and members wake beside their heartbeats. */
const mostWakeUps = 100;
const countedSeconds = 10;
/** Other work, after a start or after an election on a busy machine, is over in fewer rounds. */
const rounds = 12;

t.test('the processes of an idle cluster sleep', { skip: process.platform !== 'linux' }, async (t) => {
  const cluster = await startCluster(t);
  const { pid, processes } = cluster.running();
  const pids = [pid, ...processes.map((one) => one.pid ?? 0)];
  const wakeUps = (): number => pids.reduce((sum, one) => sum + activityOf(one).wakeUps, 0);
  const counted: number[] = [];
  while (counted.length < rounds && (counted.at(-1) ?? Infinity) > mostWakeUps) {
    const [before, beganMs] = [wakeUps(), performance.now()];
    await delay(countedSeconds * 1000);
    counted.push(((wakeUps() - before) * 1000) / (performance.now() - beganMs));
  }
  const lowest = Math.min(...counted);
  t.ok(lowest <= mostWakeUps, `${Math.round(lowest)} wake-ups a second`);
});
