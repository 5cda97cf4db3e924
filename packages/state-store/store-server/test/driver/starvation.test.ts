/** Tests how a member derives its slowdown from the stalls of its process. */
import { createManualClock, silentLogger } from '@flotilla/base';
import t from 'tap';
import { Starvation } from '../../dist/driver/starvation.js';

const tickMs = 100;

function start() {
  const manual = createManualClock();
  const process = { lostMs: 0, cpuMs: 0 };
  const reports: boolean[] = [];
  const starvation = new Starvation({
    clock: { ...manual, monotonicMs: () => manual.monotonicMs() + process.lostMs },
    logger: silentLogger,
    tickMs,
    electionTimeoutMs: 1000,
    cpuMs: () => process.cpuMs,
    onStarved: (isStarved) => reports.push(isStarved),
  });
  /** Lets one timer be late by each of the delays, of which the process spends `cpuShare` on its own work. */
  const delay = async (delaysMs: readonly number[], cpuShare = 0): Promise<void> => {
    for (const delayMs of delaysMs) {
      process.lostMs += delayMs;
      process.cpuMs += cpuShare * delayMs;
      await manual.advance(tickMs);
    }
  };
  return { clock: manual, starvation, reports, delay };
}

for (const [title, delaysMs, cpuShare, slowdown] of [
  ['short stalls keep the time limits', [50, 50, 50], 0, 1],
  ['a single pause keeps the time limits', [0, 30_000, 0], 0, 1],
  ["the process's own work keeps the time limits", [900, 900, 900], 0.5, 1],
  ['the second longest stall sets the slowdown', [200, 900, 0, 100], 0.03, 4],
  ['the slowdown is at most 10', [5000, 5000], 0, 10],
] as const) {
  t.test(title, async (t) => {
    const { starvation, delay } = start();
    starvation.suspect(51);
    await delay(delaysMs, cpuShare);
    t.equal(starvation.slowdown(), slowdown);
  });
}

t.test('100 ticks after its stalls, a member has its usual time limits and no timer', async (t) => {
  const { clock, starvation, reports, delay } = start();
  starvation.suspect(50);
  t.equal(clock.pending, 0, 'a punctual member sets none');
  starvation.suspect(300);
  await delay([300, 300]);
  await clock.advance(98 * tickMs);
  t.strictSame([starvation.slowdown(), reports], [6, [true]]);
  await clock.advance(2 * tickMs);
  t.strictSame([starvation.slowdown(), reports, clock.pending], [1, [true, false], 0]);
});

t.test('a stopped member measures no stalls', async (t) => {
  const { clock, starvation } = start();
  starvation.suspect(300);
  starvation.stop();
  starvation.suspect(300);
  t.equal(clock.pending, 0);
});

t.test('a member is no longer starved once its blocking writes explain all of its stalls', async (t) => {
  const { starvation, reports, delay } = start();
  starvation.suspect(300);
  await delay([300, 300]);
  for (let round = 0; round < 11; round++) {
    starvation.blocked(300);
    await delay([300, ...Array.from({ length: 9 }, () => 0)]);
  }
  t.strictSame(reports, [true, false]);
});
