/** Carries out a run of `flotilla chaos`: starts the load, injects the faults, verifies the result and cleans up. */
import { createTaskGroup, errorMessageOf, repeat, sleep, timeoutSignal } from '@flotilla/base';
import { findLeader, leaderRoles } from '@flotilla/local-cluster/leaders';
import { type GangVerification, startGangs } from './gangs.ts';
import type { Guard } from './guard.ts';
import { chaosNamespace, claimNamespace, deleteNamespace } from './namespace.ts';
import { type Targets, howToStartReplicas } from './preconditions.ts';
import type { Recording } from './recording.ts';
import { type Kv, deleteRegisters, startRegisterClients } from './register-clients.ts';
import {
  type ChaosReport,
  type TimedEvent,
  eventLine,
  gangLines,
  linearizabilityLine,
  verificationLines,
} from './report.ts';
import { type Subject, type TimelineEvent, runStep, untilWhole, untilWorking } from './rounds.ts';
import { type Plan, scheduleSteps } from './schedule.ts';
import { type CommandSpec, type UserCommand, startCommand } from './user-command.ts';
import { type Verification, addVerifications, verifyHistory } from './verify.ts';
import { startWorkload } from './workload.ts';

interface Run extends Subject, Targets, Plan {
  readonly durationMs: number | undefined;
  readonly command: CommandSpec | undefined;
  /** One client for each store member. */
  readonly members: readonly Kv[];
  readonly recording: Recording;
  readonly guard: Guard;
  /** Prints a line of progress. Does nothing if the output format is JSON. */
  readonly say: (line: string) => void;
  readonly signal: AbortSignal;
}

/** The time limit for reading the test's writes from the store, and for deleting them. */
const cleanupTimeoutMs = 300_000;
/** Once this many writes are unverified, they are verified and deleted before the next fault. */
const batchWrites = 500;
const leaderPollMs = 500;

/** Errors that occur after the test namespace was created are recorded in the report instead of being thrown. */
export async function runInNamespace(run: Run): Promise<ChaosReport> {
  const { admin, faults, seed, skipped, guard, say, signal } = run;
  const { cluster, kubeconfig, storeEndpoints: endpoints, storeCredential: tls } = run.running();
  const uid = await claimNamespace(admin.api, signal);
  say(`Cluster ${cluster}: writing, watching and scheduling in namespace ${chaosNamespace}.`);
  if (skipped.length > 0) say(`Left out for lack of replicas: ${skipped.join(', ')}. ${howToStartReplicas}.`);
  if (seed !== undefined) say(`--seed ${seed} repeats this schedule of faults.`);
  const errors: string[] = [];
  const onError = (error: unknown): void => {
    errors.push(errorMessageOf(error));
    say(`Failed: ${errorMessageOf(error)}`);
  };
  await guard.update({ namespace: { kubeconfig, uid, store: { endpoints, tls } } }).catch(onError);
  const results = await attackAndVerify(run, uid, onError);
  await whileUp(run, async (limited) => {
    await deleteNamespace(admin.api, uid, limited);
    await deleteRegisters(admin.etcd.kv, uid, limited);
    await guard.update({ namespace: undefined });
    say('The namespace is deleted.');
  }).catch(onError);
  const interrupted = signal.aborted;
  const isConsistent = results.verification?.ok === true && results.linearizability.verdict === 'linearizable';
  const ok = isConsistent && results.gangs?.ok === true && errors.length === 0 && !interrupted;
  return { cluster, faults, seed, ok, interrupted, skipped, ...results, errors };
}

/**
 * Injects the faults, and then verifies the calls made so far, even if a step failed. After Ctrl-C, it first waits for
 * the cluster to recover.
 */
async function attackAndVerify(
  run: Run,
  uid: string,
  onError: (error: unknown) => void,
): Promise<Pick<ChaosReport, 'timeline' | 'verification' | 'linearizability' | 'gangs' | 'commandExit'>> {
  const { admin, clock, recording, guard, durationMs = Infinity, say, signal } = run;
  const timeline: TimedEvent[] = [];
  const onEvent = (event: TimelineEvent): void => {
    const timed = { atMs: recording.elapsedMs, ...event };
    timeline.push(timed);
    say(eventLine(timed));
  };
  const workload = startWorkload(admin, clock, (probe, tookMs) => recording.addLatency(probe, tookMs));
  const registers = startRegisterClients(run.members, uid, clock);
  const gangLoad = startGangs(admin.api, uid, clock);
  const observers = observeLeaders(run);
  let batches = verifyHistory({ acknowledged: [], stored: [], events: [] });
  let command: UserCommand | undefined;
  const commandEnded = new AbortController();
  const onExit = (exit: number | string): void => {
    commandEnded.abort();
    const count = timeline.filter((event) => 'pid' in event).length;
    const outcome = `ended with ${typeof exit === 'number' ? `code ${exit}` : exit} after ${count} fault${count === 1 ? '' : 's'}`;
    if (exit === 0) say(`Your command ${outcome}.`);
    else onError(`your command ${outcome}`);
  };
  signal.addEventListener('abort', () => command?.stop(), { once: true });
  try {
    await untilWorking({ ...run, workload });
    command = run.command && (await startCommand(run.command));
    void command?.exited.then(onExit);
    if (signal.aborted) command?.stop();
    if (command) await guard.update({ command: command.process });
    const endMs = clock.monotonicMs() + durationMs;
    for (const step of scheduleSteps(run, run.targets)) {
      await runStep({ ...run, ...step, workload, onEvent });
      if (workload.unverifiedWrites() >= batchWrites)
        batches = addVerifications(batches, verifyHistory(await workload.takeBatch(timeoutSignal(cleanupTimeoutMs))));
      // oxlint-disable-next-line mechanisms/no-sleep-loop -- the rest is a part of the schedule's step
      await sleep(clock, step.restMs, signal, commandEnded.signal);
      if (commandEnded.signal.aborted || clock.monotonicMs() >= endMs || !batches.ok || registers.hasFailed()) break;
    }
  } catch (error) {
    if (signal.aborted) {
      say('Interrupted. Waiting for the cluster to recover, and cleaning up.');
      await untilWhole({ ...run, signal: new AbortController().signal }).catch(onError);
    } else {
      onError(error);
      command?.stop();
    }
  }
  await observers.close();
  const linearizability = await registers.finish();
  let verification: Verification | undefined;
  await whileUp(run, async (limited) => {
    verification = addVerifications(batches, verifyHistory(await workload.finish(limited)));
    for (const line of verificationLines(verification)) say(line);
  }).catch(onError);
  say(linearizabilityLine(linearizability));
  await workload.close();
  let gangs: GangVerification | undefined;
  // If the cluster has stopped, that is already reported.
  await whileUp(run, async (limited) => {
    gangs = await gangLoad.finish(limited);
    for (const line of gangLines(gangs)) say(line);
  }).catch((error: unknown) => verification && onError(error));
  await gangLoad.close();
  if (command && !commandEnded.signal.aborted) say('The faults are over. Waiting for your command to end.');
  return { timeline, verification, linearizability, gangs, commandExit: await command?.exited };
}

/** Records the leaders of all components, because a fault of the store can also depose a scheduler. */
function observeLeaders(run: Run): { close(): Promise<void> } {
  const tasks = createTaskGroup();
  const { processes } = run.running();
  for (const role of leaderRoles) {
    const observe = async (): Promise<void> => {
      // The query is expected to fail while the store has no leader.
      const [found] = await Promise.allSettled([findLeader(role, { ...run, processes, signal: tasks.signal })]);
      if (found.status === 'fulfilled' && found.value) run.recording.addLeader(role, found.value);
    };
    tasks.run(role, (signal) => repeat(observe, { clock: run.clock, signal, periodMs: leaderPollMs }));
  }
  return tasks;
}

/**
 * Runs a cleanup or verification step with its own timeout, so that Ctrl-C does not cancel the step.
 * @throws OperatingError `NOT_UP` without running the step, if the cluster has stopped
 */
async function whileUp({ running }: Subject, step: (signal: AbortSignal) => Promise<void>): Promise<void> {
  running();
  await step(timeoutSignal(cleanupTimeoutMs));
}
