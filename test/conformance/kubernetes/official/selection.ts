/** Decides which of Kubernetes' tests belong to a run, and expresses that as flags of Ginkgo. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { root } from '../../../support/runner/suites.ts';
import type { Target } from './targets.ts';

/** `all` has every test of the program, including those that are left out. It is for trying single tests. */
export const suites = ['conformance', 'other', 'all'] as const;
export type Suite = (typeof suites)[number];

export interface Selection {
  readonly target: Target;
  readonly suite: Suite;
  /** A regular expression that a test's full name must match. */
  readonly focus?: string | undefined;
  /** A Ginkgo label filter that a test must match too, such as `sig-node && !Serial`. */
  readonly labels?: string | undefined;
}

/** An entry of `left-out.yaml`. */
interface LeftOut {
  readonly reason: string;
  readonly labels?: readonly string[];
  /** A Ginkgo label filter for the tests that run although they have one of `labels`. */
  readonly except?: string;
  /** Parts of the tests' full names. */
  readonly tests?: readonly string[];
  /** Regular expressions for the tests' full names. */
  readonly patterns?: readonly string[];
  /** If set, the tests are left out only on a machine that lacks this. */
  readonly without?: keyof typeof machineHas;
}

const groups = ['api-machinery', 'apps', 'auth', 'cli', 'instrumentation', 'network', 'node', 'scheduling'];

const succeeds = (...argv: readonly string[]): boolean => spawnSync('unshare', ['--net', ...argv]).status === 0;

const machineHas = {
  CAP_SYS_RESOURCE: () => succeeds('sh', '-c', 'echo -997 >/proc/self/oom_score_adj'),
  'dummy interfaces': () => succeeds('ip', 'link', 'add', 'dummy1', 'type', 'dummy'),
  SCTP: () => succeeds('perl', '-e', 'socket(my $socket, 2, 1, 132) or exit 1'),
};

function readLeftOut(): readonly LeftOut[] {
  const text = readFileSync(join(root, 'test/conformance/kubernetes/official/left-out.yaml'), 'utf8');
  return (parse(text) as LeftOut[]).filter(({ without }) => without === undefined || !machineHas[without]());
}

const literally = (text: string): string => text.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');

export function selectionFlags({ target, suite, focus, labels }: Selection): readonly string[] {
  const leftOut = suite === 'other' ? readLeftOut() : [];
  const ofSuite = {
    conformance: ['Conformance'],
    other: ['!Conformance', groups.map((group) => `sig-${group}`).join(' || ')],
    all: [],
  }[suite];
  const filters = [
    ...ofSuite,
    ...leftOut.flatMap(({ labels: own = [], except }) =>
      own.map((label) => `!${label}${except ? ` || (${except})` : ''}`),
    ),
    ...(target === 'user' && suite !== 'all' ? ['!Environment:NotInUserNS'] : []),
    ...(labels ? [labels] : []),
  ];
  const skipped = leftOut.flatMap(({ tests = [], patterns = [] }) => [...tests.map(literally), ...patterns]);
  return [
    `--label-filter=${filters.map((filter) => `(${filter})`).join(' && ')}`,
    ...skipped.map((pattern) => `--skip=${pattern}`),
    ...(focus ? [`--focus=${focus}`] : []),
  ];
}
