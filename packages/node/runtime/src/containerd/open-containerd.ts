/** Loads the containerd runtime lazily, because the CRI message definitions are large. */
import { randomUUID } from 'node:crypto';
import { errorMessageOf } from '@flotilla/base';
import type { NodeRuntime } from '@flotilla/cri';
import { StatusCode, isRpcError } from '@flotilla/wire';
import type { ContainerdRuntimeOptions } from './containerd-runtime.ts';

/**
 * Connects to containerd over CRI v1.
 * @throws OperatingError `RUNTIME_UNAVAILABLE` if containerd does not respond
 */
export async function openContainerdRuntime(options: ContainerdRuntimeOptions): Promise<NodeRuntime> {
  const { startContainerdRuntime } = await import('./containerd-runtime.ts');
  return startContainerdRuntime(options);
}

/**
 * Returns the reason why containerd cannot run pods, or undefined if it can. The `NetworkReady` condition is not
 * checked, because the kubelet may still have to configure the network.
 */
export async function checkContainerd(endpoint: string): Promise<string | undefined> {
  const client = (await import('./cri-client.ts')).openCriClient(endpoint);
  try {
    const { status } = await client.runtime.Status({}, { timeoutMs: 5_000 });
    const ready = status?.conditions?.find(({ type }) => type === 'RuntimeReady');
    return ready?.status === true ? undefined : `containerd is not ready: ${ready?.message ?? ''}`;
  } catch (error) {
    return isRpcError(error, StatusCode.UNIMPLEMENTED)
      ? 'containerd does not serve CRI v1: take "cri" out of disabled_plugins in /etc/containerd/config.toml, and restart it'
      : `containerd does not answer at ${endpoint} (${errorMessageOf(error)}): install and start it, or set --container-runtime-endpoint`;
  } finally {
    client.close();
  }
}

/** Returns the directories in which containerd looks for CNI plugins. */
export async function readCniDirectories(endpoint: string): Promise<readonly string[]> {
  const client = (await import('./cri-client.ts')).openCriClient(endpoint);
  try {
    return (await (await import('./containerd-settings.ts')).readSettings(client)).cniDirectories;
  } finally {
    client.close();
  }
}

/**
 * Starts and removes a pod that has a network, which makes containerd pull and unpack its pause image, and run its CNI
 * plugins. Returns the reason for a failure, or undefined.
 */
export async function tryContainerdPod(endpoint: string, signal: AbortSignal): Promise<string | undefined> {
  const client = (await import('./cri-client.ts')).openCriClient(endpoint);
  const metadata = { name: 'flotilla-trial', namespace: 'kube-system', uid: randomUUID(), attempt: 0 };
  try {
    const { usesSystemdDriver } = await (await import('./containerd-settings.ts')).readSettings(client);
    const linux = { cgroup_parent: usesSystemdDriver ? 'system.slice' : '' };
    const pod = await client.runtime.RunPodSandbox({ config: { metadata, linux } }, { signal, timeoutMs: 120_000 });
    // The kubelet may be removing the pod already, as it does with every pod that it does not know.
    await Promise.allSettled([client.runtime.RemovePodSandbox({ pod_sandbox_id: pod.pod_sandbox_id })]);
    return undefined;
  } catch (error) {
    return errorMessageOf(error);
  } finally {
    client.close();
  }
}

/**
 * Lists all pods that any kubelet has created in containerd, running or not, as `NAMESPACE/NAME`.
 * @throws OperatingError `RUNTIME_UNAVAILABLE` if containerd is unreachable, or `RUNTIME_FAILED` if the call fails
 */
export async function listContainerdPods(endpoint: string): Promise<readonly string[]> {
  const { withRuntimeErrors, openCriClient } = await import('./cri-client.ts');
  const client = openCriClient(endpoint);
  try {
    const { items } = await withRuntimeErrors(
      client.runtime.ListPodSandbox({}, { timeoutMs: 60_000 }),
      'RUNTIME_FAILED',
    );
    return [...new Set(items.map(({ metadata }) => `${metadata?.namespace}/${metadata?.name}`))].sort();
  } finally {
    client.close();
  }
}

/**
 * Stops and removes all pods that a kubelet has created in containerd. As in `kubeadm reset`, a failure for one pod
 * does not stop the removal of the others.
 * @returns an error message for each pod that could not be removed
 */
export async function endContainerdPods(endpoint: string): Promise<readonly string[]> {
  const { withRuntimeErrors, openCriClient } = await import('./cri-client.ts');
  const { stopSandbox } = await import('./stop-sandbox.ts');
  const client = openCriClient(endpoint);
  const remove = async (id: string): Promise<void> => {
    await stopSandbox(client, id);
    await client.runtime.RemovePodSandbox({ pod_sandbox_id: id });
  };
  try {
    const { items } = await withRuntimeErrors(client.runtime.ListPodSandbox({}), 'RUNTIME_FAILED');
    const results = await Promise.allSettled(items.map(({ id }) => remove(id ?? '')));
    return results.flatMap((result) => (result.status === 'rejected' ? errorMessageOf(result.reason) : []));
  } finally {
    client.close();
  }
}
