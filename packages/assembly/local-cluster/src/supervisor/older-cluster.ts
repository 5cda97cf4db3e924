/**
 * Stops a running cluster of an earlier version, whose supervisor kills all pods after 1.5 s. Every upgrade of a local cluster begins
 * with such a stop, so `flotilla down` gives the pods their grace periods itself:
 *
 *   1. It runs the preStop hooks through the API server.
 *   2. It pauses the cluster's processes with SIGSTOP. Otherwise the kubelets would restart the containers that exit, and the
 *      controllers would evict the pods of a paused kubelet. DNS and the proxies keep running.
 *   3. It sends each container its stop signal, and waits for the pod's grace period.
 *   4. It sends SIGTERM to the supervisor and the kubelets, and lets all processes continue.
 *
 * No object is changed, so the next `flotilla up` starts the same pods again.
 */
import { dirname, join } from 'node:path';
import { type Container, type Pod, pods } from '@flotilla/api';
import { type KubeconfigOptions, createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { execInPod } from '@flotilla/api-client/pod-exec';
import { OperatingError, errorMessageOf, sleep, timeoutSignal } from '@flotilla/base';
import { type PodWait, type RunningCluster, nodeDirectories, stateDirectoryAt } from '@flotilla/cluster';
import { sendSignal } from '@flotilla/linux';
import { type RecordedContainer, listRecordedContainers } from '@flotilla/runtime';
import type { ClusterConfig } from '../config/cluster-config.ts';

const listTimeoutMs = 60_000;
const pollMs = 50;
/** The time that a container still gets when its preStop hook has used up the grace period, as in Kubernetes. */
const minGraceMs = 2_000;

const nameOf = ({ metadata }: Pod): string => `${metadata.namespace}/${metadata.name}`;
const graceSecondsOf = ({ spec }: Pod): number => spec.terminationGracePeriodSeconds ?? 30;

/**
 * Stops the cluster's pods gracefully, and asks its supervisor to exit. It does nothing if the cluster has no running
 * container, or if its config sets `nodes.keepPods` or a positive `nodes.shutdownGraceSeconds`.
 * @throws OperatingError `PODS_NOT_STOPPED` if the API server does not list the pods; the cluster then keeps running
 */
export async function stopOlderCluster(running: RunningCluster, wait: PodWait): Promise<void> {
  const { keepPods, shutdownGraceSeconds } = (running.config as ClusterConfig).nodes;
  if (keepPods || shutdownGraceSeconds > 0) return;
  const signalProcesses = (signal: NodeJS.Signals, isChosen: (component: string) => boolean): void => {
    const pids = running.processes.flatMap(({ component, pid }) => (isChosen(component) ? (pid ?? []) : []));
    for (const pid of new Set([running.pid, ...pids])) sendSignal(pid, signal);
  };
  const isPaused = (component: string): boolean => ['kubelet', 'controllers'].includes(component);
  // An earlier `down` that was killed may have left the processes paused.
  signalProcesses('SIGCONT', isPaused);
  const listContainers = (): readonly RecordedContainer[] =>
    nodeDirectories(stateDirectoryAt(dirname(running.kubeconfig)))
      .flatMap((node) => listRecordedContainers(join(node, 'runtime')))
      .filter((container) => container.isRunning());
  const podUids = new Set(listContainers().map(({ podUid }) => podUid));
  if (podUids.size === 0 || wait.kill.aborted) return;

  const access = await loadKubeconfig(running.kubeconfig);
  const stopping = (await listPods(access)).filter(({ metadata }) => podUids.has(metadata.uid ?? ''));
  const longestSeconds = Math.max(0, ...stopping.map(graceSecondsOf));
  wait.report(`the cluster runs an earlier version, so this command stops its pods (up to ${longestSeconds} s)`);
  if (wait.killHint !== undefined) wait.report(wait.killHint);
  const hookMs = await Promise.all(stopping.map((pod) => runPreStopHooks(pod, access, wait)));

  signalProcesses('SIGSTOP', isPaused);
  try {
    const containers = listContainers();
    const stop = async (pod: Pod, index: number): Promise<readonly string[]> => {
      const timeoutMs = Math.max(minGraceMs, graceSecondsOf(pod) * 1000 - (hookMs[index] ?? 0));
      const own = containers.filter(({ podUid }) => podUid === pod.metadata.uid);
      return (await stopContainers(pod, own, { ...wait, timeoutMs })) ? [] : [nameOf(pod)];
    };
    const late = (await Promise.all(stopping.map(stop))).flat();
    if (late.length > 0) wait.report(`these pods have not exited, and are killed: ${late.sort().join(', ')}`);
  } finally {
    signalProcesses('SIGTERM', (component) => component === 'kubelet');
    signalProcesses('SIGCONT', isPaused);
  }
}

async function listPods(access: KubeconfigOptions): Promise<readonly Pod[]> {
  const client = createApiClient({ ...access, transport: 'rest' });
  try {
    return (await client.resource(pods).list({ signal: timeoutSignal(listTimeoutMs) })).items;
  } catch (cause) {
    const text =
      `the cluster runs an earlier version, and its API server did not list the pods (${errorMessageOf(cause)}). ` +
      'Try again, or stop the cluster without grace periods: `flotilla down --timeout 0`';
    throw new OperatingError('PODS_NOT_STOPPED', text, { cause });
  } finally {
    client.close();
  }
}

/** Runs the preStop hooks of a pod's containers, and reports those that fail. @returns how long that took, in milliseconds */
async function runPreStopHooks(pod: Pod, access: KubeconfigOptions, { clock, kill, report }: PodWait): Promise<number> {
  const startMs = clock.monotonicMs();
  const signal = AbortSignal.any([kill, timeoutSignal(graceSecondsOf(pod) * 1000)]);
  const run = async ({ name: container, lifecycle }: Container): Promise<void> => {
    const hook = lifecycle?.preStop;
    if (hook === undefined) return;
    if (hook.sleep) return sleep(clock, Number(hook.sleep.seconds) * 1000, signal);
    if (!hook.exec) throw new Error('only exec and sleep hooks can be run in a cluster of an earlier version');
    const { namespace = '', name } = pod.metadata;
    const execution = { namespace, pod: name, container, command: hook.exec.command ?? [], signal };
    const exitCode = await execInPod(access, { ...execution, onOutput: () => undefined });
    if (exitCode !== 0) throw new Error(`it exited with ${exitCode}`);
  };
  await Promise.all(
    [...pod.spec.containers, ...(pod.spec.initContainers ?? [])].map((container) =>
      run(container).catch((error: unknown) =>
        report(`the preStop hook of ${nameOf(pod)}, container ${container.name}, failed: ${errorMessageOf(error)}`),
      ),
    ),
  );
  return clock.monotonicMs() - startMs;
}

/** Stops a pod's containers, and then its sidecars in reverse order. @returns whether all have exited in time */
async function stopContainers(
  pod: Pod,
  containers: readonly RecordedContainer[],
  { clock, kill, timeoutMs }: PodWait & { readonly timeoutMs: number },
): Promise<boolean> {
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  const groups = [pod.spec.containers, ...(pod.spec.initContainers ?? []).toReversed().map((one) => [one])];
  for (const group of groups) {
    const stopping = containers.filter(({ name }) => group.some((one) => one.name === name));
    for (const container of stopping) container.sendStopSignal();
    while (stopping.some((container) => container.isRunning())) {
      if (kill.aborted || clock.monotonicMs() > deadlineMs) return false;
      await sleep(clock, pollMs);
    }
  }
  return true;
}
