/**
 * Runs one step of `flotilla chaos`: disrupts a leader, waits until another replica takes over, and waits until
 * the cluster is fully healthy again.
 */
import { type Clock, OperatingError, createTaskGroup, errorMessageOf, poll, repeat, sleep } from '@flotilla/base';
import {
  type AdminClients,
  type KnownProcess,
  type RunningCluster,
  childProcess,
  isPaused,
  signalProcess,
} from '@flotilla/cluster';
import { partitionRequest } from '@flotilla/store-server/daemon';
import { type ElectionReader, nodeView, observeCluster } from '@flotilla/cluster/observe';
import { type Leader, type LeaderRole, findLeader } from '@flotilla/local-cluster/leaders';
import { nodes } from '@flotilla/api';
import type { Guard } from './guard.ts';
import { findDegradations } from './preconditions.ts';
import type { Recording } from './recording.ts';
import type { Step } from './schedule.ts';
import type { Pauses, Workload } from './workload.ts';

/** The cluster under test. */
export interface Subject {
  /**
   * Returns the cluster's current processes and settings, by reading `running.json` again.
   * @throws OperatingError `NOT_UP` if the cluster has stopped
   */
  readonly running: () => RunningCluster;
  readonly admin: AdminClients;
  readonly elections: ElectionReader;
  readonly clock: Clock;
  /** The timeout for each wait of a step, such as the wait for a new leader, in milliseconds. */
  readonly limitMs: number;
}

export type TimelineEvent = { readonly target: LeaderRole; readonly process: string } & (
  | { readonly type: 'killed' | 'paused' | 'partitioned'; readonly pid: number }
  | { readonly type: 'took-over'; readonly afterMs: number }
  | { readonly type: 'resumed' | 'reconnected' }
  | { readonly type: 'recovered'; readonly pausesMs: Pauses }
);

export interface StepOptions extends Subject, Step {
  readonly recording: Recording;
  readonly workload: Workload;
  readonly guard: Guard;
  readonly onEvent: (event: TimelineEvent) => void;
  readonly signal: AbortSignal;
}

const injections = {
  kill: { signal: 'SIGKILL', event: 'killed' },
  pause: { signal: 'SIGSTOP', event: 'paused' },
  partition: { signal: partitionRequest.signal, event: 'partitioned' },
} as const;
const partitionRenewalMs = 200;

/** The base timeout for each wait of a step. `waitLimitMs` adds the cluster's leader election TTL to it. */
const baseLimitMs = 180_000;

export function waitLimitMs({ config = {} }: Pick<RunningCluster, 'config'>): number {
  return baseLimitMs + 1000 * ('electionTtlSeconds' in config ? Number(config.electionTtlSeconds) : 0);
}

/**
 * Injects one fault into the target's leader, and waits for the failover and the recovery. A pause or a partition ends
 * even if the step fails. If the signal is aborted, rejects with the signal's reason.
 * @throws OperatingError `NO_RECOVERY` if a wait times out
 * @throws OperatingError `NOT_OUR_PROCESS` if the leader is not a running process of this cluster
 * @throws OperatingError `NOT_UP` if the cluster has stopped
 */
export async function runStep(options: StepOptions): Promise<void> {
  const { target, fault, holdMs, workload, guard, onEvent, clock, signal } = options;
  const leader = await untilLeader(options, undefined);
  const victim = findProcess(options, leader.name);
  const about = { target, process: leader.name };
  if (fault === 'pause') await guard.update({ paused: { ...victim, limitMs: 2 * options.limitMs } });
  const partition = createTaskGroup();
  try {
    signal.throwIfAborted();
    workload.takePauses();
    const faultMs = clock.monotonicMs();
    if (!signalProcess(victim, injections[fault].signal))
      throw new OperatingError('NOT_OUR_PROCESS', `${leader.name} has ended by itself`);
    onEvent({ ...about, type: injections[fault].event, pid: victim.pid });
    if (fault === 'partition') {
      partition.run('partition', async (healing) => {
        await sustainPartition(victim, clock, healing);
        onEvent({ ...about, type: 'reconnected' });
      });
    }
    const successor = await untilLeader(options, leader);
    onEvent({ target, process: successor.name, type: 'took-over', afterMs: Math.round(clock.monotonicMs() - faultMs) });
    await untilWorking(options);
    if (fault !== 'kill') await sleep(clock, holdMs, signal);
  } finally {
    await partition.close();
    if (fault === 'pause') {
      if (signalProcess(victim, 'SIGCONT')) onEvent({ ...about, type: 'resumed' });
      await guard.update({ paused: undefined });
    }
  }
  await untilWhole(options);
  await untilWorking(options);
  onEvent({ ...about, type: 'recovered', pausesMs: workload.takePauses() });
}

/** Renews a member's partition until `healing` is aborted, and resolves when the last renewal has expired. */
async function sustainPartition(member: KnownProcess, clock: Clock, healing: AbortSignal): Promise<void> {
  // The pause ignores `healing`, so that the time since the last renewal is known.
  const renew = (): boolean => !healing.aborted && signalProcess(member, partitionRequest.signal);
  await repeat(() => (renew() ? undefined : 'stop'), { clock, periodMs: partitionRenewalMs });
  await sleep(clock, partitionRequest.durationMs - partitionRenewalMs);
}

/**
 * Finds the cluster's process with this name. The PID in `running.json` may be stale, so it is used only if that
 * process is a child of the cluster's supervisor.
 */
function findProcess({ running }: Subject, name: string): KnownProcess {
  const { pid: supervisor, processes } = running();
  const pid = processes.find((one) => one.name === name)?.pid;
  const found = pid === undefined ? undefined : childProcess({ pid, parent: supervisor });
  if (found) return found;
  throw new OperatingError(
    'NOT_OUR_PROCESS',
    `the leader ${name} is not a process of this cluster, so it is left alone`,
  );
}

async function untilLeader(options: StepOptions, deposed: Leader | undefined): Promise<Leader> {
  const { target, admin, elections, running, signal } = options;
  let leader: Leader | undefined;
  await waitFor({ ...options, pollMs: target === 'store' ? 20 : 100 }, async () => {
    const { processes } = running();
    leader = await findLeader(target, { admin, elections, processes, unresponsive: deposed?.name, signal });
    if (leader && leader.term !== deposed?.term) return [];
    return [deposed ? `nobody took over from ${deposed.name}` : `the ${target} has no leader`];
  });
  if (!leader) throw new Error('the wait has ended without a leader');
  options.recording.addLeader(target, leader);
  return leader;
}

/**
 * Waits until each of the workload's probes (writes, scheduling and controllers) has completed an operation that began
 * after this call.
 */
export function untilWorking(options: Subject & Pick<StepOptions, 'workload' | 'signal'>): Promise<void> {
  const sinceMs = options.clock.monotonicMs();
  return waitFor({ ...options, pollMs: 20 }, () => Promise.resolve(options.workload.stalledSince(sinceMs)));
}

export function untilWhole(options: Subject & Pick<StepOptions, 'signal'>): Promise<void> {
  return waitFor({ ...options, pollMs: 250 }, () => checkHealth(options, options.signal));
}

/**
 * Checks the cluster's health, and returns a description of each problem. The list is empty if the cluster is fully
 * healthy.
 */
export async function checkHealth(subject: Subject, signal: AbortSignal): Promise<readonly string[]> {
  const { admin, elections } = subject;
  const objects = async (limited: AbortSignal) => ({
    nodes: (await admin.api.resource(nodes).list({ signal: limited })).items.map(nodeView),
    pods: [],
  });
  const view = await observeCluster(admin, signal, { objects, elections: elections.read });
  const running = subject.running();
  const paused = running.processes.filter(({ pid }) => pid !== undefined && isPaused(pid)).map(({ name }) => name);
  const lacksNodes = view.apiAnswers && view.nodes.length === 0;
  return [
    ...findDegradations({ running, view, paused }),
    ...(lacksNodes ? ['it has no node to schedule a pod on'] : []),
  ];
}

/**
 * Polls until `check` returns an empty list of problems. An error from `check` is treated as one more problem and
 * retried, as long as the cluster is up.
 */
async function waitFor(
  options: Subject & { readonly pollMs: number; readonly signal: AbortSignal },
  check: () => Promise<readonly string[]>,
): Promise<void> {
  const { clock, running, limitMs, pollMs, signal } = options;
  const deadlineMs = clock.monotonicMs() + limitMs;
  const isClear = async (): Promise<boolean> => {
    const obstacles = await check().catch((error: unknown) => [errorMessageOf(error)]);
    signal.throwIfAborted();
    if (obstacles.length === 0) return true;
    running();
    if (clock.monotonicMs() > deadlineMs)
      throw new OperatingError('NO_RECOVERY', `after ${limitMs / 1000} s, ${obstacles.join('; ')}`);
    return false;
  };
  await poll(isClear, { clock, signal, interval: pollMs });
}
