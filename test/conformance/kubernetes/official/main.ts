/** The part of `make conformance` that runs Kubernetes' tests. docs/internals/conformance.md describes its variables. */
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { hostsMissing } from '../../../support/hosts/hosts.ts';
import { upstreamProgram } from '../../../support/programs.ts';
import { endWithScopes, withScope } from '../../../support/scope.ts';
import { missingTools } from '../../../support/tools.ts';
import { formatResults } from './results.ts';
import { runOfficialTests } from './run.ts';
import { suites } from './selection.ts';
import { type JudgedCluster, targets } from './targets.ts';

function refuse(message: string): never {
  console.error(`make conformance: ${message}`);
  process.exit(2);
}

function choose<T extends string>(variable: string, choices: readonly T[]): T {
  const value = process.env[variable] || choices[0];
  return choices.find((one) => one === value) ?? refuse(`${variable} must be one of ${choices.join(', ')}`);
}

function printAccess({ host, kubeconfig }: JudgedCluster): void {
  const [, pid] = /^\/proc\/(\d+)/.exec(host.path('')) ?? [];
  console.log(
    `the cluster is ready: nsenter -at ${pid} ${upstreamProgram('kubectl')} --kubeconfig=${kubeconfig} get pods -A`,
  );
}

const { FOCUS: focus, LABELS: labels, PROCS, TIMEOUT, OUT } = process.env;
const [target, suite] = [choose('TARGET', targets), choose('SUITE', suites)];
const processes = Number(PROCS || 8);
if (!Number.isInteger(processes) || processes < 1) refuse('PROCS must be a positive whole number');
const missing =
  hostsMissing() ||
  missingTools('docker-registry', 'etcd', ...(target === 'machines' || target === 'kubernetes' ? ['containerd'] : []));
if (missing) refuse(missing);

const directory = OUT ? resolve(OUT) : mkdtempSync(join(tmpdir(), 'flotilla-conformance-'));
console.log(`the tests' output goes to ${join(directory, 'e2e.log')}`);
endWithScopes(console.error);
const options = {
  target,
  suite,
  focus,
  labels,
  processes,
  timeout: TIMEOUT || '6h',
  directory,
  onStarted: printAccess,
};
const results = await withScope((scope) => runOfficialTests(scope, options));
writeFileSync(join(directory, 'results.txt'), formatResults(results));
process.stdout.write(formatResults(results));
if (results.length === 0) refuse('no test was selected');
const isAccepted = (state: string): boolean => state === 'passed' || (state === 'skipped' && suite !== 'conformance');
process.exitCode = results.every(({ state }) => isAccepted(state)) ? 0 : 1;
