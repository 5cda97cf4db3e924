/** Runs Kubernetes' own e2e test program, unchanged and without retries, against a new cluster. */
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { removeIfEmpty } from '@flotilla/base';
import type { Teardown } from '../../../support/cluster.ts';
import { upstreamProgram } from '../../../support/programs.ts';
import { type SuiteReport, type TestResult, readResults } from './results.ts';
import { type Selection, selectionFlags } from './selection.ts';
import { type JudgedCluster, startTarget } from './targets.ts';

export interface RunOptions extends Selection {
  /** The number of tests that run at once. Serial tests run alone, after the others. */
  readonly processes: number;
  /** The time after which Ginkgo interrupts the run, as a Go duration. */
  readonly timeout: string;
  /** An absolute path that receives `e2e.log`, `report.json` and the cluster's logs. */
  readonly directory: string;
  readonly onStarted?: (cluster: JudgedCluster) => void;
}

/** The sources of the sample device plugin's mounts. The nodes create them, and test hosts share the machine's /tmp. */
const deviceDirectories = ['/tmp/Dev-1', '/tmp/Dev-2'];

function keepLogs({ host, daemons, logDirectory }: JudgedCluster, directory: string): void {
  for (const [name, daemon] of Object.entries(daemons)) writeFileSync(join(directory, `${name}.log`), daemon.output());
  if (logDirectory !== undefined) cpSync(host.path(logDirectory), join(directory, 'logs'), { recursive: true });
}

export async function runOfficialTests(t: Teardown, options: RunOptions): Promise<readonly TestResult[]> {
  const { target, suite, processes, timeout, directory } = options;
  const [log, report] = [join(directory, 'e2e.log'), join(directory, 'report.json')];
  const flags = selectionFlags(options);
  mkdirSync(directory, { recursive: true });
  rmSync(report, { force: true });
  t.teardown(() => deviceDirectories.forEach((path) => removeIfEmpty(path)));
  const cluster = await startTarget(t, { target, dualStack: suite === 'other' });
  t.teardown(() => keepLogs(cluster, directory));
  options.onStarted?.(cluster);
  const ginkgo = [
    upstreamProgram('ginkgo'),
    '--no-color',
    '-v',
    '--silence-skips',
    `--procs=${processes}`,
    `--timeout=${timeout}`,
    `--output-dir=${directory}`,
    '--json-report=report.json',
    ...flags,
    upstreamProgram('e2e.test'),
    '--',
    `--kubeconfig=${cluster.kubeconfig}`,
    `--kubectl-path=${upstreamProgram('kubectl')}`,
    '--provider=skeleton',
    `--num-nodes=${cluster.nodes}`,
    '--disable-log-dump',
  ];
  // Some tests take kubectl from the PATH. Without GOGC, kubectl spends a third of its CPU time collecting garbage.
  const script = 'log=$1 PATH=$2:$PATH; shift 2; cd; GOGC=400 exec "$@" >"$log" 2>&1';
  const { code } = await cluster.host.run(['sh', '-c', script, 'sh', log, upstreamProgram(''), ...ginkgo]);
  const results = (JSON.parse(readFileSync(report, 'utf8')) as SuiteReport[]).flatMap(readResults);
  if (code !== 0 && !results.some(({ state }) => state === 'failed'))
    throw new Error(`Ginkgo has exited with ${code}, but reports no failure. See ${log}`);
  return results;
}
