/**
 * The sandbox runtime of a kubelet on a machine of its own, which creates its own cluster namespaces. They are kept for
 * the next kubelet as long as they have pods.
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
  /** Attaches the pods to the host network; for root only. */
  readonly hasMachineNetwork: boolean;
  /** The namespaces and their pods end with this process, however it ends. */
  readonly endsWhenKilled: boolean;
}

/** @throws OperatingError `SANDBOX_UNAVAILABLE` with a remedy, and what `openSandboxRuntime` throws */
export async function openStandaloneSandbox(options: StandaloneOptions): Promise<NodeRuntime> {
  const { directory, owner, clock } = options;
  // The pods of another kubelet must not be touched.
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
 * Kills the pods that a closed runtime has left running, if there are any. Its log process then exits by itself.
 * @throws OperatingError `NAMESPACES_FAILED`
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
  // The trial pod stays out of the machine's network.
  await trial.namespaces.close();
  const namespaces = await openClusterNamespaces({ hasMachineNetwork, leavesService });
  if (endsWhenKilled) return namespaces;
  return keepNamespaces({ namespaces, layout: layoutOf(options) }, recordIn(directory)).catch((error: unknown) =>
    endAfter(error, [() => namespaces.close()]),
  );
}

/** The options that a running pod's addresses and routes depend on. */
function layoutOf({ hasMachineNetwork, podCidr, nodeAddress, ipv6, cni }: StandaloneOptions): string {
  return JSON.stringify({ hasMachineNetwork, podCidr, nodeAddress, ipv6, hasCni: cni !== undefined });
}

function recordIn(directory: string): string {
  return resolve(directory, 'namespaces.json');
}
