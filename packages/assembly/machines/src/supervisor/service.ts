/** Implements the two ways to run a machine's supervisor: in the foreground in this process, or as a systemd unit. */
import { existsSync } from 'node:fs';
import { errorMessageOf, tolerate } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import {
  type PodWait,
  type StateDirectory,
  processIdentity,
  readRunning,
  showWhile,
  withoutInterruption,
  waitUntil,
} from '@flotilla/cluster';
import { replaceFile } from '@flotilla/base/atomic-file';
import { hasSystemd, systemctl, toolEnvironment } from '@flotilla/linux';
import { type MachineContext, requireRecord } from '../context.ts';
import { hasUnit, removeUnits, unitFile, unitName, unitText } from '../system/systemd-units.ts';
import { seLinuxProblems } from '../system/selinux.ts';
import { stopNodePods } from './stop-node-pods.ts';
import { refuseIfRunning, runMachine } from './supervisor.ts';

export interface MachineService {
  /** Returns the problems that would prevent the service from starting, one sentence per problem. */
  problems(): readonly string[];
  /** Starts the supervisor from the machine's record, and returns without waiting for its processes. */
  start(options?: {
    /** If true, a systemd unit that is already running is restarted. */ readonly restart: boolean;
  }): Promise<void>;
  /** Returns why the supervisor has exited, or undefined if it has not failed. */
  problem(): Promise<string | undefined>;
  /** Stops the supervisor permanently. Pods keep running. */
  remove(): Promise<void>;
  /** Settles when the supervisor in this process has exited. For a systemd unit, it resolves immediately. */
  ended(): Promise<void>;
}

/** Returns a service that runs the supervisor in this process, until the context's signal is aborted. */
export function foregroundService(context: MachineContext): MachineService {
  const removing = new AbortController();
  let running = Promise.resolve();
  let problem: string | undefined;
  return {
    problems: () => [],
    start() {
      refuseIfRunning(context.state);
      running = runMachine({ ...context, signal: AbortSignal.any([context.signal, removing.signal]) });
      running.catch((error: unknown) => (problem = errorMessageOf(error)));
      return Promise.resolve();
    },
    problem: () => Promise.resolve(problem),
    async remove() {
      removing.abort();
      await Promise.allSettled([running]);
    },
    ended: () => running,
  };
}

export function systemdService(context: MachineContext): MachineService {
  const { state, report } = context;
  return {
    problems() {
      if (!hasSystemd())
        return ['systemd does not run this machine: add --foreground, and let your init system run that'];
      const isForeign = existsSync(unitFile) && !hasUnit(state);
      return isForeign
        ? [`${unitFile} runs another state directory: \`flotilla leave\` that one first`]
        : seLinuxProblems();
    },
    async start({ restart } = { restart: false }) {
      if (!hasUnit(state)) refuseIfRunning(state);
      replaceFile(unitFile, unitText(state), { mode: 0o644, flush: true });
      await systemctl('daemon-reload');
      await systemctl('enable', unitName);
      await systemctl(restart ? 'restart' : 'start', unitName);
      report(`${unitName} is enabled and started`);
    },
    async problem() {
      const subState = await systemctl('show', '--value', '--property=SubState', unitName);
      if (!['auto-restart', 'failed'].includes(subState)) return undefined;
      const journal = ['journalctl', '--identifier=flotilla', '--lines=1', '--output=cat'];
      return `${unitName} has failed: ${(await runProgram(journal, { env: toolEnvironment() })).stdout.trim()}`;
    },
    remove: () => stopMachine(context),
    ended: () => Promise.resolve(),
  };
}

/**
 * Stops the machine's pods gracefully.
 * @throws OperatingError `NOT_A_MACHINE` if the machine is not set up, and the errors of `stopNodePods`
 */
export async function stopMachinePods(state: StateDirectory, wait: PodWait): Promise<void> {
  await stopNodePods(state, requireRecord(state, { forTeardown: true }).nodeName, wait);
}

/**
 * Stops the supervisor of a state directory, whether it runs under systemd or in the foreground, and removes its
 * systemd units.
 */
export async function stopMachine({
  state,
  clock,
  waits,
}: Pick<MachineContext, 'state' | 'clock' | 'waits'>): Promise<void> {
  if (hasUnit(state)) await showWhile({ waits }, `${unitName} has not stopped`, removeUnits());
  const running = readRunning(state.running);
  if (!running) return;
  const { pid, identity } = running;
  tolerate(['ESRCH'], () => process.kill(pid, 'SIGTERM'));
  const stillRuns = () =>
    Promise.resolve(processIdentity(pid) === identity ? `the supervisor (process ${pid}) has not stopped` : undefined);
  // This wait ignores interrupts and `--timeout`, because the following steps require that the supervisor has exited.
  await waitUntil(withoutInterruption({ clock, waits }), stillRuns, { pids: () => [pid] });
}
