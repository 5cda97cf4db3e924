/**
 * Implements `flotilla stop-pods`, which stops a machine's pods with their preStop hooks and grace periods before the
 * machine shuts down or leaves its cluster.
 */
import { closeSync, existsSync, openSync } from 'node:fs';
import { OperatingError, errorCodeOf, createLogger, endAll, retry } from '@flotilla/base';
import { type PodWait, type StateDirectory, machineRunDirectory, openPodShutdown } from '@flotilla/cluster';
import { reopenRuntime, serveShutdown } from '@flotilla/kubelet/daemon';
import { createKeptPodStopper } from '@flotilla/kubelet';

/**
 * The retry policy for when the runtime's data directory is in use. A kubelet that is starting or exiting holds it
 * briefly without answering requests.
 */
const busyRetry = { maxAttempts: 30, backoff: 1_000 };

/**
 * Stops the machine's pods, whether or not Flotilla is running. The node reports NotReady, and starts no pods until
 * Flotilla is restarted.
 * @throws OperatingError `PODS_NOT_STOPPED` if the stop is not confirmed. Errors from the container runtime are
 *   rethrown.
 */
export async function stopNodePods(state: StateDirectory, nodeName: string, wait: PodWait): Promise<void> {
  const directory = state.node(nodeName);
  // The run directory is cleared at boot. If it is missing, no pod has run since then, so there is nothing to stop.
  if (!existsSync(machineRunDirectory)) return;
  const stop = async (): Promise<void> => {
    if (!(await requestShutdown(directory, wait))) await stopWithoutKubelet(state, directory, wait);
  };
  const retries = (error: unknown): boolean => errorCodeOf(error) === 'DATA_DIR_IN_USE' && !wait.kill.aborted;
  await retry(stop, { ...busyRetry, clock: wait.clock, retries });
}

/**
 * Asks the kubelet to stop its pods, and waits until they have stopped. Returns false if no kubelet is listening.
 * @throws OperatingError `PODS_NOT_STOPPED` if the kubelet does not confirm the stop
 */
async function requestShutdown(directory: string, wait: PodWait): Promise<boolean> {
  const shutdown = await openPodShutdown([directory], wait);
  shutdown.begin({ marksNotReady: true });
  if (await shutdown.follow()) return shutdown.unreached.length === 0;
  throw new OperatingError('PODS_NOT_STOPPED', 'the kubelet has not confirmed that its pods have stopped; try again');
}

/** Stops the pods while no kubelet is running, using the runtime options and pod specs that the kubelet saved. */
async function stopWithoutKubelet(state: StateDirectory, directory: string, wait: PodWait): Promise<void> {
  const { clock } = wait;
  const fd = openSync(state.log('stop-pods'), 'a', 0o600);
  const logger = createLogger({ component: 'stop-pods', level: 'info', fd });
  const endings = [(): Promise<void> | void => closeSync(fd)];
  try {
    const runtime = await reopenRuntime(directory, logger);
    if (!runtime) return;
    endings.unshift(() => runtime.close());
    const stopper = createKeptPodStopper({ dataDirectory: directory, runtime, clock, logger });
    endings.unshift((await serveShutdown({ directory, stopper, clock, logger })).close);
    await requestShutdown(directory, wait);
  } finally {
    await endAll(endings);
  }
}
