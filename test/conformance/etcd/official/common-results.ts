/** Reads the results of etcd's `tests/common` from Go's output, and lists the exceptions with their reasons. */
import type { TestResult } from '../../kubernetes/official/results.ts';

/**
 * The tests that don't run. A test may be listed only if it reads etcd's own files or logs, or uses something that
 * docs/reference/divergence/etcd.md names.
 */
export const leftOut: Readonly<Record<string, string>> = {
  TestAuthority: "It searches etcd's log for the lines that Go's HTTP/2 library prints with GODEBUG=http2debug=2.",
};

/** The tests that skip themselves on etcd too. Any other skip counts as a failure. */
const ownSkips: readonly { readonly tests: RegExp; readonly reason: string }[] = [
  { tests: /^Test(Downgrade|MoveLeader|Snapshot)With\w+Auth$/, reason: 'etcd has not written this test yet.' },
  { tests: /^TestVerifyHashKV.*\/NoTLS$/, reason: 'It compares members, and this cluster has only one.' },
  { tests: /^TestKVGetStream\/[^/]+\/./, reason: "etcd's RangeStream refuses these options." },
];

export interface GoRun {
  /** The name of the top-level test. */
  readonly name: string;
  /** True if the program has exited with 0. */
  readonly passed: boolean;
  /** The output of `-test.v`, and the path of the file that holds it. */
  readonly output: string;
  readonly log: string;
}

/** Returns the innermost subtests. A test that has subtests counts only if it has failed and none of those has. */
export function readResults({ name, passed, output, log }: GoRun): readonly TestResult[] {
  const all = [...output.matchAll(/^ *--- (PASS|FAIL|SKIP): (\S+) \(/gm)].map(([, word, name = '']): TestResult => {
    if (word === 'PASS') return { name, state: 'passed', message: '' };
    if (word === 'FAIL') return { name, state: 'failed', message: `see ${log}` };
    const reason = ownSkips.find(({ tests }) => tests.test(name))?.reason;
    return { name, state: reason ? 'skipped' : 'failed', message: reason ?? `it has skipped itself, see ${log}` };
  });
  const hasFailed = ({ state }: TestResult): boolean => state === 'failed';
  const results = all.filter((test) => {
    const inner = all.filter((other) => other.name.startsWith(`${test.name}/`));
    return inner.length === 0 || (hasFailed(test) && !inner.some(hasFailed));
  });
  const isExplained = passed ? results.length > 0 : results.some(hasFailed);
  return isExplained ? results : [...results, { name, state: 'failed', message: `it has no verdict, see ${log}` }];
}
