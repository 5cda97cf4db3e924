/** Compares histories on Flotilla with the same histories on Docker. */
import { readFileSync } from 'node:fs';
import { programPath } from '../../support/programs.ts';
import { readOrRecord } from '../oracle-cache.ts';
import { type History, renderFiles } from './history.ts';
import { type Testbed, actorSource } from './testbed.ts';
import { type Difference, type Trace, compareStep } from './view.ts';

export interface Comparison {
  readonly testbed: Testbed;
  readonly cacheDirectory: string;
  readonly isAccepted: (difference: Difference) => boolean;
  readonly usesExecutable?: boolean;
}

export interface Verdict {
  /** The history up to the last step that was compared. */
  readonly played: History;
  readonly differences: readonly Difference[];
  readonly messages: Readonly<Record<'docker' | 'flotilla', string | undefined>>;
  /** True if a difference did not count, because the runs on Docker disagree about it. */
  readonly isRace: boolean;
}

function askOracle(
  histories: readonly History[],
  run: 'first' | 'second' | 'third',
  { testbed, cacheDirectory }: Comparison,
) {
  const programs = [programPath('debian-docker'), programPath('docker-compose'), readFileSync(actorSource, 'utf8')];
  return readOrRecord<History, Trace>(histories, {
    directory: cacheDirectory,
    keyOf: (one) => [programs, one, renderFiles(one.services, { project: '', firstPort: 0 }), run],
    record: (missing, save) =>
      testbed.play(
        'docker',
        missing.map((history) => ({ history })),
        save,
      ),
  });
}

const compareTraces = (history: History, docker: readonly Trace[], flotilla: Trace): readonly Difference[] =>
  flotilla.flatMap((snapshot, step) => compareStep(history, docker, { snapshot, step }));

/** Returns a verdict for each history. Flotilla gets one try, and Docker runs twice more to confirm a difference. */
export async function compareHistories(
  histories: readonly History[],
  comparison: Comparison,
): Promise<readonly Verdict[]> {
  const { testbed, isAccepted, usesExecutable = false } = comparison;
  const first = await askOracle(histories, 'first', comparison);
  const plays = [...first].map(([history, expected]) => ({ history, expected, usesExecutable }));
  const traces = new Map<History, Trace>();
  await testbed.play('flotilla', plays, (history, trace) => traces.set(history, trace));
  const runs = plays.map(({ history, expected }) => {
    const trace = traces.get(history) ?? [];
    const played = { ...history, steps: history.steps.slice(0, trace.length) };
    return { played, expected, trace, differs: !compareTraces(played, [expected], trace).every(isAccepted) };
  });
  const differing = runs.filter((one) => one.differs).map((one) => one.played);
  const later = [await askOracle(differing, 'second', comparison), await askOracle(differing, 'third', comparison)];
  return runs.map(({ played, expected, trace, differs }) => {
    const differences = compareTraces(played, [expected, ...later.map((run) => run.get(played) ?? expected)], trace);
    const messages = { docker: expected[trace.length - 1]?.messages, flotilla: trace.at(-1)?.messages };
    return { played, differences, messages, isRace: differs && differences.every(isAccepted) };
  });
}
