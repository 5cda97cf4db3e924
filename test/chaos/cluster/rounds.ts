/**
 * Runs rounds of faults on one cluster, and checks the cluster after each round. After a failed round, the next round
 * gets a new cluster.
 */
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { errorMessageOf } from '@flotilla/base';
import { timeoutMs } from '@flotilla/base/test/support/until';
import { kubectlOn } from '../../e2e/machines/web-workload.ts';
import { withScope } from '../../support/scope.ts';
import { missingTools } from '../../support/tools.ts';
import { postgresMissing } from '../../e2e/workloads/postgres.ts';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { inject } from './faults.ts';
import { type Fleet, type Runtime, startFleet } from './fleet.ts';
import { planRound, planText } from './plan.ts';
import { readFindings } from './sickness.ts';
import { Workload } from './workload.ts';

export interface RoundsOptions {
  /** The seeds to run, one round per seed. */
  readonly seeds: readonly number[];
  readonly runtime: Runtime;
  /**
   * Called after each round with its one-line summary.
   * @param failure lines that describe what failed and how to replay the round; empty if all checks passed
   */
  onRound(summary: string, failure: readonly string[]): void;
}

/** Returns a description of what this machine lacks for running the chaos rounds, or false if nothing is missing. */
export function chaosMissing(): string | false {
  return hostsMissing() || postgresMissing || missingTools('restic');
}

export async function runRounds({ seeds, runtime, onRound }: RoundsOptions): Promise<void> {
  const waiting = [...seeds];
  while (waiting.length > 0) {
    await withScope(async (scope) => {
      const fleet = await startFleet(await openHosts(scope), runtime);
      const workload = await Workload.start(scope, fleet);
      const played: number[] = [];
      for (let seed = waiting.shift(); seed !== undefined; seed = waiting.shift()) {
        const { summary, wrong } = await runRound({ seed, isFirst: played.length === 0 }, fleet, workload);
        played.push(seed);
        if (wrong.length === 0) onRound(summary, []);
        else
          return onRound(summary, [...wrong, ...replayLines(played, runtime), `logs: ${await saveLogs(fleet, seed)}`]);
      }
    });
  }
}

async function runRound(
  { seed, isFirst }: { readonly seed: number; readonly isFirst: boolean },
  fleet: Fleet,
  workload: Workload,
): Promise<{ readonly summary: string; readonly wrong: readonly string[] }> {
  const { writers, load, database } = workload;
  const wrong: string[] = [];
  const check = (name: string, lines: readonly string[]): void =>
    void wrong.push(...lines.slice(0, 8).map((line) => `${name}: ${line}`));
  let figures = '';
  try {
    await writers.beginRound(seed);
    if (isFirst) {
      await converge(fleet, workload);
      check('lost data', await workload.lostData('start'));
    }
    const before = {
      ...writers.counts(),
      rows: database.acknowledged().length,
      requests: load.requests(),
      failures: load.failures.length,
    };
    check('status', await inject(seed, fleet, workload));
    const convergence = await converge(fleet, workload);
    // Start the status check now and await it later, so that it runs in parallel with the other checks and does not
    // lengthen the round.
    const lastingFindings = awaitHealthyStatus(fleet);
    check('lost write', await writers.lost());
    check('lost data', await workload.lostData(`${seed}`));
    check('lost row', await database.lostRows());
    check('status of the healed cluster', await lastingFindings);
    const { writes, terms } = writers.counts();
    const requests = `${load.failures.length - before.failures} of ${load.requests() - before.requests} requests failed`;
    figures = `; ${writes - before.writes} writes, ${database.acknowledged().length - before.rows} rows, ${terms - before.terms} new leaders, ${requests}, ${convergence}`;
  } catch (error) {
    wrong.push(errorMessageOf(error));
  }
  check('runs twice', workload.duplicates());
  check('empty database', database.emptyStarts());
  check('deposed leader', writers.deposed());
  return {
    summary: `seed ${seed} ${wrong.length === 0 ? 'holds' : 'FAILS'}: ${planText(planRound(seed))}${figures}`,
    wrong,
  };
}

/**
 * Waits until the cluster has converged after the faults, and restarts any supervisor that exits meanwhile.
 * @returns a text that says how long it took, and which problem was resolved last
 * @throws Error listing the remaining problems if the cluster does not converge in time
 */
async function converge({ machines }: Fleet, workload: Workload): Promise<string> {
  const startMs = performance.now();
  for (let last = ''; ; await delay(1_000)) {
    for (const machine of machines) machine.resume();
    const problems = await workload.unsettled(startMs);
    const tookMs = performance.now() - startMs;
    if (problems.length === 0) return `converged in ${(tookMs / 1_000).toFixed(0)} s (last: ${last})`;
    last = problems.at(-1) ?? '';
    if (tookMs > timeoutMs) throw new Error(problems.map((line) => `not converged: ${line}`).join('\n'));
  }
}

/**
 * Polls `flotilla status` until it has no findings, and returns the findings that remain after two minutes. Never
 * rejects.
 */
async function awaitHealthyStatus(fleet: Fleet): Promise<readonly string[]> {
  const endMs = performance.now() + timeoutMs;
  for (; ; await delay(3_000)) {
    const causes = await readFindings(fleet.machine('a').host).then(
      (findings) => findings.map(({ cause }) => cause),
      (error: unknown) => [errorMessageOf(error)],
    );
    if (causes.length === 0 || performance.now() > endMs) return causes;
  }
}

function replayLines(played: readonly number[], runtime: Runtime): readonly string[] {
  const command = (seeds: readonly number[]): string => `make chaos-cluster RUNTIME=${runtime} SEEDS=${seeds.join()}`;
  return [
    `replay: ${command(played.slice(-1))}`,
    ...(played.length > 1 ? [`with the rounds before it: ${command(played)}`] : []),
  ];
}

async function saveLogs({ machines, servers }: Fleet, seed: number): Promise<string> {
  const directory = mkdtempSync(join(tmpdir(), `flotilla-chaos-${seed}-`));
  await Promise.all(machines.map((machine) => machine.saveLogs(join(directory, machine.name))));
  const get = [
    'get',
    'nodes,pods,pv,pvc,endpointslices,leases,csr,events',
    '--all-namespaces',
    '--output=yaml',
    '--request-timeout=10s',
  ];
  const objects = await Promise.any(servers.map(({ host }) => kubectlOn(host)(...get))).catch(errorMessageOf);
  writeFileSync(join(directory, 'objects.yaml'), objects);
  return directory;
}
