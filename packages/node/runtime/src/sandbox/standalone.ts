/**
 * Opens the sandbox runtime for a kubelet that is the only one on its machine, and that therefore creates the cluster's
 * Linux namespaces itself. The namespaces are kept for the next kubelet process as long as they contain pods.
 */
import { resolve } from 'node:path';
import { type Clock, OperatingError, endAfter, endAll } from '@flotilla/base';
import type { NodeRuntime } from '@flotilla/cri';
import { claimDirectory, lockDirectory, type ServiceOptions } from '@flotilla/linux';
import { type OwnedNamespaces, openClusterNamespaces } from '../namespaces/cluster-namespaces.ts';
import { endKeptNamespaces, findKeptNamespaces, keepNamespaces } from '../namespaces/kept-namespaces.ts';
import { type SandboxRuntimeOptions, openSandboxRuntime } from './sandbox-runtime.ts';
import { tryClusterNamespaces } from './trial.ts';

export interface StandaloneOptions extends Omit<SandboxRuntimeOptions, 'namespaces'>, ServiceOptions {
  /** True to attach the pods to the host's network namespace, which only root can do. */
  readonly hasMachineNetwork: boolean;
  /** True if the namespaces and their pods are destroyed when this process exits, even if it is killed. */
  readonly endsWhenKilled: boolean;
}

/**
 * Adopts the namespaces that an earlier kubelet left running, or creates new ones, and opens the sandbox runtime in
 * them. Errors of `openSandboxRuntime` are rethrown.
 * @throws OperatingError `SANDBOX_UNAVAILABLE`, with a suggested fix, if a trial pod does not start
 */
export async function openStandaloneSandbox(options: StandaloneOptions): Promise<NodeRuntime> {
  const { directory, owner, clock } = options;
  // Claim and lock the directory first, so that the pods of another kubelet are never adopted or killed.
  claimDirectory(directory, owner);
  const lock = lockDirectory(directory);
  const adopted = findAdoptable(options);
  let namespaces: OwnedNamespaces;
  try {
    namespaces = adopted ?? (await replaceNamespaces(options));
  } finally {
    lock.release();
  }
  const end = (): Promise<void> => endStandaloneSandbox(directory, clock);
  const runtime = await openSandboxRuntime({ ...options, namespaces }).catch((error: unknown) =>
    endAfter(error, [() => namespaces.close(), ...(adopted ? [] : [end])]),
  );
  return {
    ...runtime,
    async close() {
      const { items } = await runtime.containers.listPodSandbox({ filter: { state: 'SANDBOX_READY' } });
      await endAll([() => runtime.close(), () => namespaces.close(), ...(items.length > 0 ? [] : [end])]);
    },
  };
}

/**
 * Kills any pods that a closed runtime has left running. The runtime's log process then exits by itself.
 * @throws OperatingError `NAMESPACES_FAILED` if the pods do not exit in time
 */
export function endStandaloneSandbox(directory: string, clock: Clock): Promise<void> {
  return endKeptNamespaces(recordIn(directory), clock);
}

function findAdoptable(options: StandaloneOptions): OwnedNamespaces | undefined {
  const kept = findKeptNamespaces(recordIn(options.directory), options);
  if (!kept || (kept.layout === layoutOf(options) && !options.endsWhenKilled)) return kept?.namespaces;
  options.logger.warn('restarting all pods, because the node options have changed', {
    before: kept.layout,
    after: layoutOf(options),
  });
  return undefined;
}

async function replaceNamespaces(options: StandaloneOptions): Promise<OwnedNamespaces> {
  const { directory, hasMachineNetwork, endsWhenKilled, leavesService, clock } = options;
  await endStandaloneSandbox(directory, clock);
  const trial = await tryClusterNamespaces();
  if (!trial.works) {
    const message = `--runtime=sandbox: a trial pod did not start: ${trial.reason}; ${trial.remedy}`;
    throw new OperatingError('SANDBOX_UNAVAILABLE', message);
  }
  // Do not reuse the namespaces in which the trial pod ran. They never use the host network, which this kubelet may
  // need.
  await trial.namespaces.close();
  const namespaces = await openClusterNamespaces({ hasMachineNetwork, leavesService });
  if (endsWhenKilled) return namespaces;
  return keepNamespaces({ namespaces, layout: layoutOf(options) }, recordIn(directory)).catch((error: unknown) =>
    endAfter(error, [() => namespaces.close()]),
  );
}

/**
 * Serializes the options that the addresses and routes of running pods depend on. Existing pods are adopted only if
 * this string is unchanged.
 */
function layoutOf({ hasMachineNetwork, podCidr, nodeAddress, ipv6, cni }: StandaloneOptions): string {
  return JSON.stringify({ hasMachineNetwork, podCidr, nodeAddress, ipv6, hasCni: cni !== undefined });
}

function recordIn(directory: string): string {
  return resolve(directory, 'namespaces.json');
}
