/**
 * Simulates an hour of crash-looping pods on a manual clock, and checks their restart counts and that dead containers
 * are removed.
 */
import { setImmediate as nextTurn } from 'node:timers/promises';
import t from 'tap';
import { pods, type Pod } from '@flotilla/api';
import { createManualClock } from '@flotilla/base';
import { sized } from '@flotilla/base/test/support/test-run';
import { main, openKubelet } from '../support/kubelet-bench.ts';
import { openMemoryRuntime, type MemoryRuntime } from '../support/memory-runtime.ts';

const podCount = sized({ small: 20, full: 100 });
const hourSeconds = 3600;
/** The kubelet counts as idle after this many iterations of the event loop without a runtime call or an API write. */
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

t.test(
  `${podCount} pods that crash for an hour are restarted according to the back-off, and leak no containers`,
  async (t) => {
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
    // The container runs for 1 s each time. It starts at 0, 1, 12, 33, 74, 155 and 316 s and then every 301 s, which
    // makes 16 restarts in an hour.
    t.same(new Set(items.map(restartsOf)), new Set([16]));
    t.ok(items.every(({ status }) => status?.containerStatuses?.[0]?.state?.waiting?.reason === 'CrashLoopBackOff'));
    t.ok(runtime.held <= 3 * podCount, 'a sandbox and two containers a pod at most');
  },
);
