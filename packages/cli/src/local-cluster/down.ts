/** `flotilla down`: asks the supervisor of a cluster to stop it, and waits until it has. It shows which pods take their time. */
import { basename, dirname } from 'node:path';
import { OperatingError, errorCodeOf, sleep } from '@flotilla/base';
import {
  type PodWait,
  type RunningCluster,
  nodeDirectories,
  openPodShutdown,
  processIdentity,
  readRunning,
  stateDirectoryAt,
} from '@flotilla/cluster';
import { uninstallService } from '@flotilla/local-cluster';
import {
  type ClusterChoice,
  chooseLocalState,
  chooseMachine,
  chooseRunning,
} from '../cluster-choice/choose-cluster.ts';

/** The time that the components get after the pods have stopped. */
const deadlineMs = 10_000;

/** @returns the name of the cluster that was stopped. @throws OperatingError `NOT_UP`, `STILL_UP` */
export async function runDown(choice: ClusterChoice, podWait: PodWait): Promise<string> {
  if (chooseMachine(choice)) {
    const text =
      '`down` is for local clusters. `systemctl stop flotilla` stops Flotilla on this machine, and `flotilla leave` takes it out of its cluster';
    throw new OperatingError('NOT_UP', text);
  }
  const running = chooseRunning(choice);
  // The supervisor stops the pods. This command connects to the kubelets first, so that it misses nothing of that.
  const shutdown = await openPodShutdown(nodeDirectories(stateDirectoryAt(dirname(running.kubeconfig))), podWait);
  askToStop(running.pid);
  await shutdown.follow();
  await waitForSupervisor(running, shutdown.unreached, podWait);
  return running.cluster;
}

/**
 * Waits until the supervisor has exited. The time that pods take to stop does not count towards the deadline.
 * @param unreachedNodes the directories of the kubelets that did not listen. One that was still starting may yet stop its pods.
 */
async function waitForSupervisor(
  { cluster, pid, identity }: RunningCluster,
  unreachedNodes: readonly string[],
  podWait: PodWait,
): Promise<void> {
  const { clock } = podWait;
  let unreached = unreachedNodes;
  let endMs = clock.monotonicMs() + deadlineMs;
  while (processIdentity(pid) === identity) {
    if (clock.monotonicMs() > endMs) {
      const text = `cluster ${cluster} has not stopped after ${deadlineMs / 1000} s; its supervisor is process ${pid}`;
      throw new OperatingError('STILL_UP', text);
    }
    await sleep(clock, 20);
    const shutdown = await openPodShutdown(unreached, podWait);
    await shutdown.follow();
    const hasReachedKubelet = shutdown.unreached.length < unreached.length;
    if (hasReachedKubelet) endMs = clock.monotonicMs() + deadlineMs;
    ({ unreached } = shutdown);
  }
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
    if (errorCodeOf(error) !== 'ESRCH') throw error;
  }
}
