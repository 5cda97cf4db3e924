/** `flotilla down`: asks the supervisor of a cluster to stop it, and waits until it has. */
import { basename } from 'node:path';
import { type Clock, OperatingError, codeOf, sleep } from '@flotilla/base';
import { processIdentity, readRunning, uninstallService } from '@flotilla/cluster';
import { type ClusterChoice, chooseLocalState, chooseMachine, chooseRunning } from './choose-cluster.ts';

const deadlineMs = 10_000;

/** @returns the name of the cluster that was stopped. @throws OperatingError `NOT_UP`, `STILL_UP` */
export async function runDown(choice: ClusterChoice, clock: Clock): Promise<string> {
  if (chooseMachine(choice)) {
    const text =
      '`down` is for local clusters. `systemctl stop flotilla` stops Flotilla on this machine, and `flotilla leave` takes it out of its cluster';
    throw new OperatingError('NOT_UP', text);
  }
  const { cluster, pid, identity } = chooseRunning(choice);
  askToStop(pid);
  const endMs = clock.monotonicMs() + deadlineMs;
  while (processIdentity(pid) === identity) {
    if (clock.monotonicMs() > endMs) {
      throw new OperatingError(
        'STILL_UP',
        `cluster ${cluster} has not stopped after ${deadlineMs / 1000} s; its supervisor is process ${pid}`,
      );
    }
    await sleep(clock, 20);
  }
  return cluster;
}

/** `flotilla down --service`. @returns a sentence for the user */
export async function removeService(choice: ClusterChoice, clock: Clock): Promise<string> {
  const state = chooseLocalState(choice);
  const cluster = basename(state.root);
  if (readRunning(state.running)) await runDown({ ...choice, cluster }, clock);
  return `cluster ${cluster} is down, and ${(await uninstallService(state)) ? 'its service is removed' : 'has no service'}`;
}

function askToStop(pid: number): void {
  try {
    process.kill(pid, 'SIGTERM');
  } catch (error) {
    // The supervisor has just ended by itself.
    if (codeOf(error) !== 'ESRCH') throw error;
  }
}
