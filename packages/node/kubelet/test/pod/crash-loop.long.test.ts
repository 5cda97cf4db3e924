import { setImmediate as nextTurn } from 'node:timers/promises';
import t from 'tap';
import { pods, type Pod } from '@flotilla/api';
import { createManualClock } from '@flotilla/base';
import { sized } from '@flotilla/base/test/support/test-run';
import { main, openKubelet } from '../support/kubelet-bench.ts';
import { openMemoryRuntime, type MemoryRuntime } from '../support/memory-runtime.ts';

const podCount = sized({ small: 20, full: 100 });
const hourSeconds = 3600;
/** The kubelet has done all that there is to do when nothing happened for so many turns of the event loop. */
const quietTurns = 25;

async function untilQuiet(runtime: MemoryRuntime, revision: () => number): Promise<void> {
  let seen = '';
  for (let quiet = 0; quiet < quietTurns; quiet++) {
    await nextTurn();
    const now = `${runtime.calls} ${revision()}`;
    if (now !== seen) quiet = 0;
    seen = now;
  }
}

t.test(`${podCount} pods that crash for an hour restart by the back-off, and leave nothing behind`, async (t) => {
  const clock = createManualClock();
  const runtime = openMemoryRuntime({ clock, runMs: 1000, exitCode: 1 });
  const bench = await openKubelet(t, { clock, openRuntime: () => Promise.resolve(runtime), stopPodsOnClose: false });
  const settled = (): Promise<void> => untilQuiet(runtime, () => bench.api.history.revision);
  for (let i = 0; i < podCount; i++) await bench.createPod(`crash-${i}`, { containers: [main(['crash'])] });
  await settled();
  for (let second = 0; second < hourSeconds; second++) {
    await clock.advance(1000);
    await settled();
  }
  const { items } = await bench.client.resource(pods).list({ namespace: 'default' });
  const restartsOf = ({ status }: Pod) => status?.containerStatuses?.[0]?.restartCount;
  // Runs of 1 s begin after 0, 1, 12, 33, 74, 155 and 316 s, and then every 301 s.
  t.same(new Set(items.map(restartsOf)), new Set([16]));
  t.ok(items.every(({ status }) => status?.containerStatuses?.[0]?.state?.waiting?.reason === 'CrashLoopBackOff'));
  t.ok(runtime.held <= 3 * podCount, 'a sandbox and two containers a pod at most');
});
