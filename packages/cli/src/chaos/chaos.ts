/** `flotilla chaos`: kills or pauses the leaders of a local cluster under load, and verifies that nothing was lost. */
import { OperatingError, errorMessageOf, systemClock, timeoutSignal } from '@flotilla/base';
import type { RunningCluster } from '@flotilla/cluster';
import { openAdminClients, openElectionReader } from '@flotilla/cluster/observe';
import type { LeaderRole } from '@flotilla/local-cluster/leaders';
import { type ClusterChoice, chooseMachine, chooseRunning } from '../cluster-choice/choose-cluster.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { type Guard, startGuard } from './guard.ts';
import { chaosNamespace, claimNamespace, deleteNamespace } from './namespace.ts';
import { type Fault, type Targets, chooseTargets, howToStartReplicas } from './preconditions.ts';
import { type ChaosReport, type TimedEvent, eventLine, verificationLines } from './report.ts';
import {
  type Subject,
  type TimelineEvent,
  checkHealth,
  runRound,
  untilWhole,
  untilWorking,
  waitLimitMs,
} from './rounds.ts';
import { type Verification, verifyHistory } from './verify.ts';
import { startWorkload } from './workload.ts';

export interface ChaosFlags extends ClusterChoice {
  readonly pause?: boolean;
  readonly rounds: number;
  readonly output?: 'json';
}

interface Run extends Subject, Targets {
  readonly fault: Fault;
  readonly rounds: number;
  readonly guard: Guard;
  /** Prints a line of progress. Does nothing if the output format is JSON. */
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

/**
 * The time limit for each of the two final steps of a chaos run: reading the test's writes from the store, and deleting
 * the test namespace.
 */
const cleanupTimeoutMs = 300_000;

/**
 * Runs `flotilla chaos` against a local cluster, and prints the report.
 * @throws OperatingError `CLUSTER_UNSUITABLE` or `CLUSTER_DEGRADED` if the cluster cannot be tested
 * @throws OperatingError `CHAOS_FAILED` after printing the report, if the test failed
 */
export async function runChaos(
  named: readonly LeaderRole[],
  flags: ChaosFlags,
  context: ProgramContext,
): Promise<void> {
  const { screen, signal } = context;
  if (chooseMachine(flags))
    throw new OperatingError('CLUSTER_UNSUITABLE', `this command is for local clusters. ${howToStartReplicas}`);
  const first = chooseRunning(flags);
  const fault = flags.pause === true ? 'pause' : 'kill';
  const targets = chooseTargets(first, named, fault);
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
  const guard = startGuard();
  try {
    await refuseIfDegraded(subject, signal);
    const report = await runInNamespace({ ...subject, ...targets, fault, rounds: flags.rounds, guard, say, signal });
    if (flags.output === 'json') screen.write(`${JSON.stringify(report, undefined, 2)}\n`);
    if (!report.ok) throw new OperatingError('CHAOS_FAILED', `cluster ${report.cluster} has not passed the test`);
  } finally {
    guard.close();
    subject.elections.close();
    admin.close();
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

/**
 * Runs all rounds of faults under load, and then deletes the test namespace. Errors that occur after the namespace was
 * created are recorded in the report instead of being thrown.
 */
export async function runInNamespace(run: Run): Promise<ChaosReport> {
  const { admin, fault, skipped, guard, say, signal } = run;
  const { cluster, kubeconfig } = run.running();
  const uid = await claimNamespace(admin.api, signal);
  say(`Cluster ${cluster}: writing, watching and scheduling in namespace ${chaosNamespace}.`);
  if (skipped.length > 0) say(`Left out for lack of replicas: ${skipped.join(', ')}. ${howToStartReplicas}.`);
  const errors: string[] = [];
  const onError = (error: unknown): void => {
    errors.push(errorMessageOf(error));
    say(`Failed: ${errorMessageOf(error)}`);
  };
  await guard.update({ namespace: { kubeconfig, uid } }).catch(onError);
  const { timeline, verification } = await attackAndVerify(run, onError);
  await whileUp(run, async (limited) => {
    await deleteNamespace(admin.api, uid, limited);
    await guard.update({ namespace: undefined });
    say('The namespace is deleted.');
  }).catch(onError);
  const interrupted = signal.aborted;
  const ok = verification?.ok === true && errors.length === 0 && !interrupted;
  return { cluster, fault, ok, interrupted, skipped, timeline, verification, errors };
}

/**
 * Runs the rounds of faults, and then verifies the writes made so far, even if a round failed. After Ctrl-C, it first
 * waits for the cluster to recover.
 */
async function attackAndVerify(
  run: Run,
  onError: (error: unknown) => void,
): Promise<Pick<ChaosReport, 'timeline' | 'verification'>> {
  const { admin, clock, say, signal } = run;
  const timeline: TimedEvent[] = [];
  let firstMs: number | undefined;
  const onEvent = (event: TimelineEvent): void => {
    firstMs ??= clock.monotonicMs();
    const timed = { atMs: Math.round(clock.monotonicMs() - firstMs), ...event };
    timeline.push(timed);
    say(eventLine(timed));
  };
  const workload = startWorkload(admin, clock);
  try {
    await untilWorking({ ...run, workload });
    for (let round = 0; round < run.rounds; round++) {
      for (const target of run.targets) await runRound({ ...run, target, workload, onEvent });
    }
  } catch (error) {
    if (!signal.aborted) onError(error);
    else {
      say('Interrupted. Waiting for the cluster to recover, and cleaning up.');
      await untilWhole({ ...run, signal: new AbortController().signal }).catch(onError);
    }
  }
  let verification: Verification | undefined;
  await whileUp(run, async (limited) => {
    verification = verifyHistory(await workload.finish(limited));
    for (const line of verificationLines(verification)) say(line);
  }).catch(onError);
  await workload.close();
  return { timeline, verification };
}

/**
 * Runs a cleanup or verification step with its own timeout, so that Ctrl-C does not cancel the step.
 * @throws OperatingError `NOT_UP` without running the step, if the cluster has stopped
 */
async function whileUp({ running }: Subject, step: (signal: AbortSignal) => Promise<void>): Promise<void> {
  running();
  await step(timeoutSignal(cleanupTimeoutMs));
}
