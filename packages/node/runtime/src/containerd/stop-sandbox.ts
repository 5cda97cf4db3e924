/**
 * Stops a pod sandbox, and works around two faults of containerd 1.x:
 *
 * - Its CNI library caches the result of each ADD in a file that it does not sync. A power loss can leave that file
 *   empty, and every `StopPodSandbox` of the pod then fails. The CNI DEL succeeds once the file is deleted.
 * - If a container exits just as it is killed, containerd may close its connection to the shim in the middle of the
 *   kill. The container is gone by then, so a second call succeeds.
 */
/* oxlint-disable mechanisms/no-error-text -- containerd gives these failures no codes of their own */
import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf } from '@flotilla/base';
import { type CriClient, withRuntimeErrors, unlessGone } from './cri-client.ts';

/**
 * The directory in which containerd caches CNI results, as one file `NETWORK-SANDBOX-INTERFACE` per network attachment.
 * The path is not configurable in containerd.
 */
const cniResultsDirectory = '/var/lib/cni/results';

/**
 * Stops a sandbox and tears down its network. A sandbox that does not exist counts as stopped.
 * @throws OperatingError `SANDBOX_STOP_FAILED` if containerd fails to stop it, or `RUNTIME_UNAVAILABLE` if containerd
 *   is unreachable
 */
export async function stopSandbox({ runtime }: CriClient, id: string, cniResults = cniResultsDirectory): Promise<void> {
  const stop = (): Promise<void> =>
    withRuntimeErrors(unlessGone(runtime.StopPodSandbox({ pod_sandbox_id: id })), 'SANDBOX_STOP_FAILED');
  try {
    await stop();
  } catch (error) {
    const message = errorMessageOf(error);
    if (message.includes('ttrpc: closed')) return stop();
    if (!/failed to get network "[^"]*" cached result/.test(message)) throw error;
    for (const name of readdirSync(cniResults)) if (name.includes(`-${id}-`)) rmSync(join(cniResults, name));
    await stop();
  }
}
