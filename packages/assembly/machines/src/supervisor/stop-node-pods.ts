/** `flotilla stop-pods`: gives the pods of a machine their preStop hooks and grace periods, before it shuts down or leaves. */
import { closeSync, existsSync, openSync } from 'node:fs';
import { OperatingError, errorCodeOf, createLogger, endAll, sleep } from '@flotilla/base';
import { type PodWait, type StateDirectory, machineRunDirectory, openPodShutdown } from '@flotilla/cluster';
import { reopenRuntime, serveShutdown } from '@flotilla/cluster/kubelet';
import { createKeptPodStopper } from '@flotilla/kubelet';

/** A kubelet that is starting or exiting holds the runtime for a moment without answering. */
const busyRetry = { attempts: 30, delayMs: 1_000 };

/**
 * Stops the machine's pods, whether or not Flotilla runs. The node reports NotReady, and starts no pod until Flotilla starts again.
 * @throws OperatingError `PODS_NOT_STOPPED`, and what the runtime throws
 */
export async function stopNodePods(state: StateDirectory, nodeName: string, wait: PodWait): Promise<void> {
  const directory = state.node(nodeName);
  // No pod has run since the machine booted.
  if (!existsSync(machineRunDirectory)) return;
  for (let attempt = 1; !(await requestShutdown(directory, wait)); attempt++) {
    try {
      return await stopWithoutKubelet(state, directory, wait);
    } catch (error) {
      if (errorCodeOf(error) !== 'DATA_DIR_IN_USE' || attempt === busyRetry.attempts || wait.kill.aborted) throw error;
    }
    await sleep(wait.clock, busyRetry.delayMs);
  }
}

/**
 * Returns false if no kubelet listens.
 * @throws OperatingError `PODS_NOT_STOPPED`
 */
async function requestShutdown(directory: string, wait: PodWait): Promise<boolean> {
  const shutdown = await openPodShutdown([directory], wait);
  shutdown.begin({ marksNotReady: true });
  if (await shutdown.follow()) return shutdown.unreached.length === 0;
  throw new OperatingError('PODS_NOT_STOPPED', 'the kubelet has not confirmed that its pods have stopped; try again');
}

/** Stands in for the kubelet, with the runtime options and the pod specs that it has recorded. */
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
