/** Tests how the results of etcd's tests are counted. */
import t from 'tap';
import { readResults } from './common-results.ts';

const cases: readonly (readonly [title: string, passed: boolean, lines: readonly string[], states: string])[] = [
  ['only the innermost subtests count', true, ['PASS: TestA', 'PASS: TestA/x', 'PASS: TestA/xy'], 'passed passed'],
  ['a failed subtest counts once', false, ['FAIL: TestA', 'FAIL: TestA/x', 'PASS: TestA/y'], 'failed passed'],
  ['a test can fail although its subtests pass', false, ['FAIL: TestA', 'PASS: TestA/x'], 'failed passed'],
  ['a program that fails after its tests have passed is a failure', false, ['PASS: TestA'], 'passed failed'],
  ['a program that runs no test is a failure', true, [], 'failed'],
  ['a test may skip itself if it does so on etcd', true, ['SKIP: TestSnapshotWithNoAuth'], 'skipped'],
  ['a test that skips itself for lack of RangeStream is a failure', true, ['SKIP: TestKVGetStream/NoTLS'], 'failed'],
];

for (const [title, passed, lines, states] of cases) {
  t.test(title, async (t) => {
    const output = lines.map((line) => `${line.includes('/') ? '    ' : ''}--- ${line} (0.10s)\n`).join('');
    const results = readResults({ name: 'TestA', passed, output, log: 'TestA.log' });
    t.equal(results.map(({ state }) => state).join(' '), states);
  });
}
