/** `flotilla down`: asks the supervisor of a cluster to stop it, and waits until it has. It shows which pods take their time. */
import { basename, dirname } from 'node:path';
import { OperatingError, codeOf, sleep } from '@flotilla/base';
import {
  type PodWait,
  nodeDirectories,
  openPodShutdown,
  processIdentity,
  readRunning,
  stateDirectoryAt,
  uninstallService,
} from '@flotilla/cluster';
import { type ClusterChoice, chooseLocalState, chooseMachine, chooseRunning } from './choose-cluster.ts';

/** The time that the components get after the pods have stopped. */
const deadlineMs = 10_000;

/** @returns the name of the cluster that was stopped. @throws OperatingError `NOT_UP`, `STILL_UP` */
export async function runDown(choice: ClusterChoice, podWait: PodWait): Promise<string> {
  if (chooseMachine(choice)) {
    const text =
      '`down` is for local clusters. `systemctl stop flotilla` stops Flotilla on this machine, and `flotilla leave` takes it out of its cluster';
    throw new OperatingError('NOT_UP', text);
  }
  const { clock } = podWait;
  const { cluster, pid, identity, kubeconfig } = chooseRunning(choice);
  let unreached = nodeDirectories(stateDirectoryAt(dirname(kubeconfig)));
  // The supervisor stops the pods. This command connects to the kubelets first, so that it misses nothing of that.
  let shutdown = await openPodShutdown(unreached, podWait);
  askToStop(pid);
  let endMs = clock.monotonicMs() + deadlineMs;
  while (processIdentity(pid) === identity || shutdown.unreached.length < unreached.length) {
    await shutdown.follow();
    if (shutdown.unreached.length < unreached.length) endMs = clock.monotonicMs() + deadlineMs;
    if (clock.monotonicMs() > endMs) {
      throw new OperatingError(
        'STILL_UP',
        `cluster ${cluster} has not stopped after ${deadlineMs / 1000} s; its supervisor is process ${pid}`,
      );
    }
    await sleep(clock, 20);
    // A kubelet that was still starting may listen by now.
    ({ unreached } = shutdown);
    shutdown = await openPodShutdown(unreached, podWait);
  }
  return cluster;
}

/** `flotilla down --service`. @returns a sentence for the user */
export async function removeService(choice: ClusterChoice, podWait: PodWait): Promise<string> {
  const state = chooseLocalState(choice);
  const cluster = basename(state.root);
  if (readRunning(state.running)) await runDown({ ...choice, cluster }, podWait);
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
