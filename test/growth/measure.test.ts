import t from 'tap';
import { findExcessGrowth } from './measure.ts';

const names = (size: number): string[] => Array.from({ length: size }, (_, index) => `name-${index}`);

t.test('a search of a list for each of its items is found', async (t) => {
  const prepare = (size: number) => {
    const list = names(size);
    return () => list.filter((name) => list.some((other) => other === name));
  };
  t.match(await findExcessGrowth({ size: 400, prepare }), /^\d+ items take /u);
});

t.test('the same search in a set passes', async (t) => {
  const prepare = (size: number) => {
    const list = names(size);
    return () => new Set(list).has('');
  };
  t.equal(await findExcessGrowth({ size: 4_000, prepare }), undefined);
});

t.test('an output that repeats its input for each item is found', async (t) => {
  t.match(await findExcessGrowth({ size: 100, prepare: (size) => () => size * size }), /800 give 640000 bytes/u);
});

/** Each row gives the milliseconds of a run, by its size and by the number of runs before it. */
const simulated: readonly (readonly [string, (size: number, run: number) => number, boolean])[] = [
  ['linear work passes', (size) => size / 10, false],
  ['sorting passes', (size) => (size * Math.log2(size)) / 100, false],
  ['quadratic work fails', (size) => (size * size) / 1e4, true],
  ['work fails whose quadratic part is small at first', (size) => size / 10 + (size * size) / 1e4, true],
  ['quadratic work below the floor passes', (size) => (size * size) / 1e6, false],
  ['linear work passes although two of three runs are disturbed', (size, run) => size / 10 + (run % 3 && 500), false],
  [
    'linear work passes although all runs of one size are disturbed',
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
