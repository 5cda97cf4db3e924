/** Decides which of Kubernetes' tests belong to a run, and expresses that as flags of Ginkgo. */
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
  /** Parts of the tests' full names. */
  readonly tests?: readonly string[];
}

const groups = ['api-machinery', 'apps', 'auth', 'cli', 'instrumentation', 'network', 'node', 'scheduling'];

const readLeftOut = (): readonly LeftOut[] =>
  parse(readFileSync(join(root, 'test/conformance/kubernetes/official/left-out.yaml'), 'utf8')) as LeftOut[];

export function selectionFlags({ target, suite, focus, labels }: Selection): readonly string[] {
  const leftOut = suite === 'other' ? readLeftOut() : [];
  const ofSuite = {
    conformance: ['Conformance'],
    other: ['!Conformance', groups.map((group) => `sig-${group}`).join(' || ')],
    all: [],
  }[suite];
  const filters = [
    ...ofSuite,
    ...leftOut.flatMap((entry) => entry.labels ?? []).map((label) => `!${label}`),
    ...(target === 'user' && suite !== 'all' ? ['!Environment:NotInUserNS'] : []),
    ...(labels ? [labels] : []),
  ];
  const skipped = leftOut.flatMap(({ tests = [] }) => tests);
  return [
    `--label-filter=${filters.map((filter) => `(${filter})`).join(' && ')}`,
    ...skipped.map((name) => `--skip=${name.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')}`),
    ...(focus ? [`--focus=${focus}`] : []),
  ];
}
