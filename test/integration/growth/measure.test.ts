/**
 * Tests that `findExcessGrowth` reports quadratic work, and does not report linear work even if the measurements are
 * noisy.
 */
import t from 'tap';
import { findExcessGrowth } from './measure.ts';

const names = (size: number): string[] => Array.from({ length: size }, (_, index) => `name-${index}`);

t.test('findExcessGrowth reports work that searches a list once for each of its items', async (t) => {
  const prepare = (size: number) => {
    const list = names(size);
    return () => list.filter((name) => list.some((other) => other === name));
  };
  t.match(await findExcessGrowth({ size: 400, prepare }), /^\d+ items take /u);
});

t.test('findExcessGrowth accepts work that builds a set from a list and looks up an item', async (t) => {
  const prepare = (size: number) => {
    const list = names(size);
    return () => new Set(list).has('');
  };
  t.equal(await findExcessGrowth({ size: 4_000, prepare }), undefined);
});

t.test('findExcessGrowth reports output whose size grows quadratically with the input', async (t) => {
  t.match(await findExcessGrowth({ size: 100, prepare: (size) => () => size * size }), /800 give 640000 bytes/u);
});

t.test('findExcessGrowth does not compare output sizes if the work for the small input returns no size', async (t) => {
  const prepare = (size: number) => () => (size === 100 ? undefined : 1000 * size);
  t.equal(await findExcessGrowth({ size: 100, prepare }), undefined);
});

/**
 * Test cases with simulated timings. Each row has a title, a function that returns a run's milliseconds from its size
 * and the number of earlier runs, and whether excess growth must be reported.
 */
const simulated: readonly (readonly [string, (size: number, run: number) => number, boolean])[] = [
  ['findExcessGrowth accepts linear work', (size) => size / 10, false],
  ['findExcessGrowth accepts N log N work, such as sorting', (size) => (size * Math.log2(size)) / 100, false],
  ['findExcessGrowth reports quadratic work', (size) => (size * size) / 1e4, true],
  [
    'findExcessGrowth reports work whose quadratic part is small at first',
    (size) => size / 10 + (size * size) / 1e4,
    true,
  ],
  [
    'findExcessGrowth accepts quadratic work that is too fast to measure reliably',
    (size) => (size * size) / 1e6,
    false,
  ],
  [
    'findExcessGrowth accepts linear work when two of every three runs are slowed by noise',
    (size, run) => size / 10 + (run % 3 && 500),
    false,
  ],
  [
    'findExcessGrowth accepts linear work when all runs of one size are slowed by noise',
    (size) => size / 10 + (size === 800 ? 900 : 0),
    false,
  ],
];

for (const [title, msOf, fails] of simulated) {
  t.test(title, async (t) => {
    let [nowMs, runs] = [0, 0];
    const prepare = (size: number) => () => void (nowMs += msOf(size, runs++));
    t.equal((await findExcessGrowth({ size: 100, prepare, cpuMs: () => nowMs })) !== undefined, fails);
  });
}
