/**
 * Stops a pod sandbox, and works around a corrupt CNI cache. The CNI library in containerd 1.x caches the result of
 * each ADD in a file that it does not sync. A power loss can leave that file empty, and every `StopPodSandbox` of the
 * pod then fails. The CNI DEL succeeds once the file is deleted.
 */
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
    if (!/failed to get network "[^"]*" cached result/.test(errorMessageOf(error))) throw error;
    for (const name of readdirSync(cniResults)) if (name.includes(`-${id}-`)) rmSync(join(cniResults, name));
    await stop();
  }
}
