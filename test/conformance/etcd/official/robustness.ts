/** Runs the histories that etcd's validator must accept, and those with a planted bug that it must reject. */
import { join } from 'node:path';
import type { FaultName } from '../../../chaos/faults/faults.ts';
import { withScope } from '../../../support/scope.ts';
import type { TestResult } from '../../kubernetes/official/results.ts';
import { type HistoryOptions, type HistoryReport, runHistory } from './history.ts';
import { type PlantedBug, plantedBugs } from './planted-bugs.ts';
import { runEach } from './program.ts';

// The lengths of these two lists have no common factor, so 52 consecutive seeds give every pair.
const traffics = [
  'EtcdHighTraffic',
  'EtcdTrafficDeleteLeases',
  'KubernetesHighTraffic',
  'KubernetesLowTraffic',
] as const;
const faults: readonly FaultName[] = [
  'kill',
  'killMost',
  'killAll',
  'relapse',
  'terminate',
  'freeze',
  'isolate',
  'deafen',
  'silence',
  'cutPair',
  'slowLinks',
  'slowDisk',
  'stallDisk',
];

export interface RobustnessOptions {
  readonly histories: number;
  /** The seed of the first history. Each following history adds 1. */
  readonly seed: number;
  /** The number of histories that run at once. */
  readonly processes: number;
  /** An absolute path that receives a directory for each history. */
  readonly directory: string;
  readonly onResult?: (result: TestResult) => void;
}

function describe({ verdict, snapshots }: HistoryReport): string {
  if (!verdict) return 'no verdict';
  const { calls, events, pastReads } = verdict.sizes;
  const failures = Object.entries(verdict.checks)
    .filter(([, { Status }]) => Status !== 'Success')
    .map(([check, { Status, Message }]) => `; ${check}: ${Status || 'skipped'} ${Message}`);
  return `${calls} calls, ${pastReads} past reads, ${events} events, ${snapshots} snapshots${failures.join('')}`;
}

async function judge(name: string, options: HistoryOptions): Promise<TestResult> {
  const { bug, directory } = options;
  const report = await withScope((scope) => runHistory(scope, options));
  const isExpected = bug ? !report.passed && report.verdict?.checks[bug].Status === 'Failure' : report.passed;
  return isExpected
    ? { name, state: 'passed', message: describe(report) }
    : { name, state: 'failed', message: `${describe(report)}; see ${directory}` };
}

export async function runHistories(options: RobustnessOptions): Promise<readonly TestResult[]> {
  const seeds = Array.from({ length: options.histories }, (_, i) => options.seed + i);
  return await runEach(seeds, options.processes, async (seed) => {
    const [traffic, fault] = [traffics[seed % traffics.length] ?? traffics[0], faults[seed % faults.length] ?? 'kill'];
    const directory = join(options.directory, `history-${seed}`);
    const result = await judge(`history ${seed}: ${traffic}, ${fault}`, { traffic, fault, seed, directory });
    options.onResult?.(result);
    return result;
  });
}

export async function runPlantedBugs(options: Omit<RobustnessOptions, 'histories'>): Promise<readonly TestResult[]> {
  return await runEach(Object.keys(plantedBugs) as PlantedBug[], options.processes, async (bug) => {
    const directory = join(options.directory, `planted-${bug}`);
    const history = {
      traffic: 'EtcdTrafficDeleteLeases',
      fault: 'slowLinks',
      seed: options.seed,
      bug,
      directory,
    } as const;
    const result = await judge(`the ${bug} check finds its planted bug`, history);
    options.onResult?.(result);
    return result;
  });
}
