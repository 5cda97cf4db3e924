/** Reads the results of a run from Ginkgo's JSON report. */

export interface TestResult {
  readonly name: string;
  /** A test is `skipped` if it was selected, but found that the cluster lacks something that it needs. */
  readonly state: 'passed' | 'failed' | 'skipped';
  readonly message: string;
}

interface SpecReport {
  readonly ContainerHierarchyTexts: readonly string[] | null;
  readonly LeafNodeType: string;
  readonly LeafNodeText: string;
  readonly State: string;
  readonly Failure?: { readonly Message: string };
}

export interface SuiteReport {
  readonly SpecReports: readonly SpecReport[] | null;
  readonly SpecialSuiteFailureReasons: readonly string[] | null;
}

/** Returns the selected tests. A failure of the suite itself, such as of its setup or by a timeout, counts as one more. */
export function readResults({ SpecReports, SpecialSuiteFailureReasons }: SuiteReport): readonly TestResult[] {
  const specs = (SpecReports ?? []).flatMap((spec): readonly TestResult[] => {
    const { ContainerHierarchyTexts, LeafNodeType, LeafNodeText, State, Failure } = spec;
    const state = State === 'passed' || State === 'skipped' ? State : 'failed';
    const isUnselected = State === 'pending' || (state === 'skipped' && Failure === undefined);
    if (isUnselected || (LeafNodeType !== 'It' && state !== 'failed')) return [];
    const name = [...(ContainerHierarchyTexts ?? []), LeafNodeText].filter(Boolean).join(' ') || LeafNodeType;
    return [{ name, state, message: Failure?.Message ?? '' }];
  });
  const ofSuite = (SpecialSuiteFailureReasons ?? []).map((message): TestResult => ({
    name: 'the whole suite',
    state: 'failed',
    message,
  }));
  return [...specs, ...ofSuite];
}

/** Lists the tests that did not pass, each with the start of its message, and ends with the counts. */
export function formatResults(results: readonly TestResult[]): string {
  const having = (state: TestResult['state']) => results.filter((result) => result.state === state);
  const listed = [...having('skipped'), ...having('failed')].map(
    ({ state, name, message }) => `${state}: ${name}\n    ${message.replace(/\s+/g, ' ').slice(0, 400)}\n`,
  );
  const counts = (['passed', 'failed', 'skipped'] as const).map((state) => `${having(state).length} ${state}`);
  return `${listed.join('')}${counts.join(', ')}\n`;
}
