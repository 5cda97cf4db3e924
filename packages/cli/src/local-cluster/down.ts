/** `flotilla down`: asks the supervisor of a cluster to stop it, and waits until it has. It shows which pods take their time. */
import { basename, dirname } from 'node:path';
import { OperatingError, errorCodeOf } from '@flotilla/base';
import {
  type PodWait,
  type RunningCluster,
  type Round,
  findLastingProblem,
  nodeDirectories,
  openPodShutdown,
  processIdentity,
  readRunning,
  stateDirectoryAt,
  withoutInterruption,
} from '@flotilla/cluster';
import { uninstallService } from '@flotilla/local-cluster';
import {
  type ClusterChoice,
  chooseLocalState,
  chooseMachine,
  chooseRunning,
} from '../cluster-choice/choose-cluster.ts';

/** The time that idle components get after the pods have stopped. The supervisor kills them sooner. */
const stallMs = 10_000;

/** @returns the name of the cluster that was stopped. @throws OperatingError `NOT_UP`, `STILL_UP` */
export async function runDown(choice: ClusterChoice, podWait: PodWait): Promise<string> {
  if (chooseMachine(choice)) {
    const text =
      '`down` is for local clusters. `systemctl stop flotilla` stops Flotilla on this machine, and `flotilla leave` takes it out of its cluster';
    throw new OperatingError('NOT_UP', text);
  }
  const running = chooseRunning(choice);
  if (running.config !== undefined && running.honorsGracePeriods !== true)
    await (await import('@flotilla/local-cluster/older-cluster')).stopOlderCluster(running, podWait);
  // The supervisor stops the pods. This command connects to the kubelets first, so that it misses nothing of that.
  const shutdown = await openPodShutdown(nodeDirectories(stateDirectoryAt(dirname(running.kubeconfig))), podWait);
  askToStop(running.pid);
  await shutdown.follow();
  await waitForSupervisor(running, shutdown.unreached, podWait);
  return running.cluster;
}

/**
 * Waits until the supervisor has exited. The time that pods take to stop is progress.
 * @param unreachedNodes the directories of the kubelets that did not listen. One that was still starting may yet stop its pods.
 */
async function waitForSupervisor(
  { cluster, pid, identity, processes }: RunningCluster,
  unreachedNodes: readonly string[],
  podWait: PodWait,
): Promise<void> {
  let unreached = unreachedNodes;
  const whatRuns = async ({ noteProgress }: Round): Promise<string | undefined> => {
    if (processIdentity(pid) !== identity) return undefined;
    const shutdown = await openPodShutdown(unreached, podWait);
    await shutdown.follow();
    if (shutdown.unreached.length < unreached.length) noteProgress();
    ({ unreached } = shutdown);
    return `cluster ${cluster} has not stopped; its supervisor is process ${pid}`;
  };
  const pids = () => [pid, ...processes.flatMap((one) => one.pid ?? [])];
  const problem = await findLastingProblem(withoutInterruption(podWait), whatRuns, {
    stallMs,
    pollMs: 20,
    pids,
    retries: () => false,
  });
  if (problem !== undefined)
    throw new OperatingError('STILL_UP', `gave up after ${stallMs / 1000} s without progress: ${problem}`);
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
