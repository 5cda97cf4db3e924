/** `flotilla chaos`: kills, pauses or partitions the leaders of a local cluster under load, and verifies the result. */
import { accessSync, constants, statSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { OperatingError, errorMessageOf, systemClock, systemRandomness } from '@flotilla/base';
import type { RunningCluster } from '@flotilla/cluster';
import { openAdminClients, openElectionReader, openStoreClient } from '@flotilla/cluster/observe';
import { type LeaderRole, componentKinds, leaderRoles } from '@flotilla/local-cluster/leaders';
import { type ClusterChoice, chooseMachine, chooseRunning } from '../cluster-choice/choose-cluster.ts';
import { localEndpointVariables } from '../endpoints/endpoints.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { startGuard } from './guard.ts';
import { drawTimeline } from './picture.ts';
import { chooseTargets, howToStartReplicas } from './preconditions.ts';
import { Recording } from './recording.ts';
import { type Subject, checkHealth, waitLimitMs } from './rounds.ts';
import { runInNamespace } from './run.ts';
import { type ScheduleFlags, choosePlan } from './schedule.ts';

export interface ChaosFlags extends ClusterChoice, ScheduleFlags {
  readonly report?: string;
  readonly output?: 'json';
}

export interface ChaosArguments {
  readonly named: readonly LeaderRole[];
  /** The words after `--`. Empty if there is no command. */
  readonly argv: readonly string[];
}

/**
 * Runs `flotilla chaos` against a local cluster, and prints the report.
 * @throws OperatingError `CLUSTER_UNSUITABLE` or `CLUSTER_DEGRADED` if the cluster cannot be tested
 * @throws OperatingError `CHAOS_FAILED` after printing the report, if the test failed
 */
export async function runChaos(
  { named, argv }: ChaosArguments,
  flags: ChaosFlags,
  context: ProgramContext,
): Promise<void> {
  const { screen, signal } = context;
  if (flags.report !== undefined) checkReportFile(flags.report);
  if (chooseMachine(flags))
    throw new OperatingError('CLUSTER_UNSUITABLE', `this command is for local clusters. ${howToStartReplicas}`);
  const first = chooseRunning(flags);
  const plan = choosePlan({ ...flags, hasCommand: argv.length > 0 }, systemRandomness);
  const targets = chooseTargets(first, named, plan.faults);
  if (flags.partition === true && !targets.targets.includes('store'))
    throw new OperatingError('INVALID_OPTIONS', '--partition needs a replicated store among the components');
  const env = { ...context.env, ...localEndpointVariables(first), KUBECONFIG: first.kubeconfig };
  const running = (): RunningCluster => {
    const current = chooseRunning({ stateDir: flags.stateDir, cluster: first.cluster });
    if (current.identity === first.identity) return current;
    throw new OperatingError('NOT_UP', `cluster ${first.cluster} was restarted during the test`);
  };
  const store = { endpoints: first.storeEndpoints, tls: first.storeCredential };
  const admin = await openAdminClients({ kubeconfig: first.kubeconfig, store });
  const subject = {
    running,
    admin,
    elections: openElectionReader(admin.access),
    clock: systemClock,
    limitMs: waitLimitMs(first),
  };
  const say = (line: string): void => void (flags.output === undefined && screen.write(`${line}\n`));
  const members = store.endpoints.map((endpoint) => openStoreClient({ ...store, endpoints: [endpoint] }));
  const guard = startGuard();
  try {
    await refuseIfDegraded(subject, signal);
    // Wait for the guard to start, so that the timeline does not begin with a gap.
    await guard.update({});
    const recording = new Recording(systemClock);
    const report = await runInNamespace({
      ...subject,
      ...targets,
      ...plan,
      durationMs: flags.duration,
      command: argv.length > 0 ? { argv, env, outputFd: flags.output === undefined ? 1 : 2 } : undefined,
      members: members.map(({ kv }) => kv),
      recording,
      guard,
      say,
      signal,
    });
    if (flags.output === 'json') screen.write(`${JSON.stringify(report, undefined, 2)}\n`);
    if (flags.report !== undefined) {
      writeFileSync(flags.report, drawTimeline(report, recording, listReplicas(first)));
      say(`The timeline is in ${flags.report}.`);
    }
    if (!report.ok)
      throw new OperatingError(
        'CHAOS_FAILED',
        [`the test on cluster ${report.cluster} has failed`, ...report.errors.slice(0, 1)].join(': '),
      );
  } finally {
    guard.close();
    subject.elections.close();
    for (const client of [admin, ...members]) client.close();
  }
}

/**
 * Checks that the cluster is fully healthy before any fault is injected.
 * @throws OperatingError `CLUSTER_DEGRADED` if it is not
 */
export async function refuseIfDegraded(subject: Subject, signal: AbortSignal): Promise<void> {
  const problems = await checkHealth(subject, signal);
  if (problems.length === 0) return;
  const text = `cluster ${subject.running().cluster} is already degraded, so nothing was done: ${problems.join('; ')}`;
  throw new OperatingError('CLUSTER_DEGRADED', text);
}

/** Reports a wrong path now, and not after ten minutes of faults. */
function checkReportFile(file: string): void {
  try {
    const existing = statSync(file, { throwIfNoEntry: false });
    if (existing?.isDirectory() === true) throw new Error('it is a directory');
    if (!/\.(svg|html)$/i.test(file)) throw new Error('the picture is an SVG, so the name must end with .svg or .html');
    accessSync(existing ? file : dirname(file), constants.W_OK);
  } catch (error) {
    throw new OperatingError('INVALID_OPTIONS', `--report ${file}: ${errorMessageOf(error)}`, { cause: error });
  }
}

function listReplicas({ processes }: RunningCluster): readonly string[] {
  return leaderRoles.flatMap((role) =>
    processes.flatMap(({ name, component }) => (component === componentKinds[role] ? name : [])),
  );
}
