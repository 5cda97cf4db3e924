/**
 * The CNI library in containerd 1.x caches the result of each ADD in a file that it does not sync. A power loss can leave that file
 * empty, and then every `StopPodSandbox` of the pod fails. A DEL works without the file.
 */
import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { errorMessageOf } from '@flotilla/base';
import { type CriClient, withRuntimeErrors, unlessGone } from './cri-client.ts';

/** Has a file `NETWORK-SANDBOX-INTERFACE` for each attachment. containerd has no setting for it. */
const cniResultsDirectory = '/var/lib/cni/results';

/**
 * Stops a sandbox and tears down its network. One that does not exist counts as stopped.
 * @throws OperatingError `SANDBOX_STOP_FAILED` or `RUNTIME_UNAVAILABLE`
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
