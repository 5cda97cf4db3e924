/** Tests how the node lifecycle controller detects its own outages and slowness. */
import { type Clock, createManualClock, sleep } from '@flotilla/base';
import t from 'tap';
import { watchOwnOutages } from '../../dist/node-lifecycle/own-outages.js';

const graceMs = 8000;

t.test(
  'the node lifecycle controller assumes that it could not receive heartbeats if its process was paused for more than half the node grace period',
  async (t) => {
    const manual = createManualClock();
    let pausedMs = 0;
    const clock: Clock = { ...manual, monotonicMs: () => manual.monotonicMs() + pausedMs };
    const outages = watchOwnOutages({ clock, graceMs, fence: undefined });
    await manual.advance(60_000);
    pausedMs += 1000;
    t.equal(outages.msSinceLast(), Infinity);
    pausedMs += 4100;
    t.equal(outages.msSinceLast(), 0);
    await manual.advance(9000);
    t.equal(outages.msSinceLast(), 9000);
    outages.close();
  },
);

t.test(
  'the node lifecycle controller assumes that it could not receive heartbeats during a failed or slow API read',
  async (t) => {
    const clock = createManualClock();
    const outages = watchOwnOutages({ clock, graceMs, fence: undefined });
    const readFor = (ms: number) => Promise.all([outages.read(() => sleep(clock, ms)), clock.advance(ms)]);
    await readFor(100);
    t.equal(outages.msSinceLast(), Infinity);
    await readFor(2100);
    t.equal(outages.msSinceLast(), 0);
    await clock.advance(1000);
    await t.rejects(
      outages.read(() => Promise.reject(new Error('unreachable'))),
      /unreachable/,
    );
    t.equal(outages.msSinceLast(), 0);
    outages.close();
  },
);

for (const [delaysMs, extraMs] of [
  [[], 0],
  [[400, 400, 400], 0],
  [[9_000], 0],
  [[1_000, 9_000], 20_000],
  [[9_000, 9_000], 64_000],
] as const) {
  void t.test(
    `when the node lifecycle controller's timers fire [${delaysMs.join(', ')}] ms late, it adds ${extraMs} ms to the node grace period for five minutes`,
    async (t) => {
      const manual = createManualClock();
      let lateMs = 0;
      const clock = { ...manual, monotonicMs: () => manual.monotonicMs() + lateMs };
      const outages = watchOwnOutages({ clock, graceMs: 16_000, fence: undefined });
      t.teardown(() => outages.close());
      for (const delayMs of delaysMs) {
        lateMs += delayMs;
        await manual.advance(4_000);
      }
      t.equal(outages.extraGraceMs(), extraMs);
      await manual.advance(300_000);
      t.equal(outages.extraGraceMs(), 0);
    },
  );
}
