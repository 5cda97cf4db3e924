/**
 * Implements `flotilla down`, which sends SIGTERM to a cluster's supervisor and waits until the cluster has stopped.
 * Meanwhile it shows which pods are slow to exit.
 */
import { basename, dirname } from 'node:path';
import { OperatingError, tolerate } from '@flotilla/base';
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
  chooseRunningToStop,
} from '../cluster-choice/choose-cluster.ts';

/**
 * How long `down` waits without progress for the components to exit after the pods have stopped. The supervisor kills
 * remaining components sooner than this.
 */
const stallMs = 10_000;

/**
 * Stops the selected local cluster, and returns its name.
 * @throws OperatingError `NOT_UP` if no such local cluster is running
 * @throws OperatingError `STILL_UP` if the cluster does not stop
 */
export async function runDown(choice: ClusterChoice, podWait: PodWait): Promise<string> {
  if (chooseMachine(choice)) {
    const text =
      '`down` is for local clusters. `systemctl stop flotilla` stops Flotilla on this machine, and `flotilla leave` removes the machine from its cluster';
    throw new OperatingError('NOT_UP', text);
  }
  const running = chooseRunningToStop(choice);
  // Connect to the kubelets before signaling the supervisor, which stops the pods, so that this command misses none of
  // the pods' shutdown progress.
  const shutdown = await openPodShutdown(nodeDirectories(stateDirectoryAt(dirname(running.kubeconfig))), podWait);
  // ESRCH is not an error here: it means that the supervisor has just exited.
  tolerate(['ESRCH'], () => process.kill(running.pid, 'SIGTERM'));
  await shutdown.follow();
  await waitForSupervisor(running, shutdown.unreached, podWait);
  return running.cluster;
}

/**
 * Waits until the supervisor has exited. Time spent waiting for pods to stop does not count toward the stall timeout.
 * @param unreachedNodes the directories of the kubelets that could not be contacted. They are retried, because a
 *   kubelet that was still starting may have pods to stop.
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

/**
 * Runs `flotilla down --service`: stops the cluster if it is running, and uninstalls its service. Returns the message
 * to print.
 */
export async function removeService(choice: ClusterChoice, podWait: PodWait): Promise<string> {
  const state = chooseLocalState(choice);
  const cluster = basename(state.root);
  if (readRunning(state.running)) await runDown({ ...choice, cluster }, podWait);
  return `cluster ${cluster} is down, and ${(await uninstallService(state)) ? 'its service is removed' : 'has no service'}`;
}
