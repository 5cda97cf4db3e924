/**
 * Applies the rule of `targetRefusal` to the targets that a pod's author chooses for the kubelet: the `host` of a probe or hook, and
 * registries. The rule holds in namespaces that enforce a Pod Security level. Elsewhere a pod could use the machine's network itself.
 */
import {
  type Node,
  type Pod,
  type Service,
  addressHolder,
  configMaps,
  externalIpAllowList,
  nodes,
  parseAllowList,
} from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { type Clock, type TargetCheck, isOwnAddress, targetRefusal } from '@flotilla/base';
import { readEnforcedLevel } from './pod-security.ts';

export interface TargetChecks {
  /** The check for a pod's pulls; undefined if it needs none. */
  forPulls(pod: Pod, signal: AbortSignal): Promise<TargetCheck | undefined>;
  /** The check for the `host` of a pod's probes and hooks; undefined if it needs none. */
  forProbes(pod: Pod, signal: AbortSignal): Promise<TargetCheck | undefined>;
}

export interface TargetCheckOptions {
  readonly client: ApiClient;
  readonly services: { listSynced(): Promise<readonly Service[]> };
  /** The CIDRs of all pods, where the kubelet knows them. */
  readonly podCidrs: readonly string[];
  /** The pods of this node. A CNI plugin may give them addresses outside of all known CIDRs. */
  pods(): readonly Pod[];
  currentNode(): Node | undefined;
  readonly clock: Clock;
}

/** A probe may run every second, so what was read from the API server is used for this long. */
const keepMs = 10_000;

export function createTargetChecks(options: TargetCheckOptions): TargetChecks {
  const { client, services, podCidrs, clock } = options;
  /** The key is the pod object, which is replaced whenever the pod changes. */
  const levels = new WeakMap<Pod, { readonly isEnforced: boolean; readonly atMs: number }>();

  const isTenant = async (pod: Pod, signal: AbortSignal): Promise<boolean> => {
    const known = levels.get(pod);
    if (known && clock.monotonicMs() - known.atMs < keepMs) return known.isEnforced;
    try {
      const isEnforced = (await readEnforcedLevel(client, pod, signal)) !== undefined;
      levels.set(pod, { isEnforced, atMs: clock.monotonicMs() });
      return isEnforced;
    } catch {
      signal.throwIfAborted();
      // A probe must not start to fail because the API server is away. A namespace that was never read may enforce a level.
      return known?.isEnforced ?? true;
    }
  };

  // A node that may not list the others knows only itself. A local cluster has no allow list.
  const listNodes = cachedRead(clock, {
    read: async () => (await client.resource(nodes).list({ resourceVersion: '0' })).items,
    fallback: (): readonly Node[] => [options.currentNode()].filter((node) => node !== undefined),
  });
  const readAllowList = cachedRead(clock, {
    read: async () => parseAllowList(await client.resource(configMaps).get(externalIpAllowList)),
    fallback: () => parseAllowList(undefined),
  });

  const checkFor =
    (namespace: string | undefined): TargetCheck =>
    async (address) => {
      const cluster = { pods: options.pods(), services: await services.listSynced(), nodes: await listNodes() };
      const known = addressHolder(address, namespace, {
        ...cluster,
        ranges: podCidrs,
        allowList: await readAllowList(),
      });
      const holder = known === 'outside' && (await isOwnAddress(address)) ? 'machine' : known;
      return targetRefusal(address, { holder, trust: 'tenant' });
    };
  /** Pulls share their connections, so their check is the same for all namespaces: it allows only addresses outside the cluster. */
  const pullCheck = checkFor(undefined);

  return {
    forPulls: async (pod, signal) => ((await isTenant(pod, signal)) ? pullCheck : undefined),
    async forProbes(pod, signal) {
      const needsCheck = pod.spec.hostNetwork !== true && (await isTenant(pod, signal));
      const { namespace } = pod.metadata;
      return needsCheck ? Object.assign(checkFor(namespace), { namespace }) : undefined;
    },
  };
}

/** Returns a function that reads at most once in `keepMs`. If a read fails, it returns the last result, or else the fallback. */
function cachedRead<T>(clock: Clock, { read, fallback }: { read(): Promise<T>; fallback(): T }): () => Promise<T> {
  let latest: { readonly result: Promise<T>; readonly atMs: number } | undefined;
  return () => {
    if (latest && clock.monotonicMs() - latest.atMs < keepMs) return latest.result;
    const last = latest?.result;
    latest = { result: read().catch(() => last ?? fallback()), atMs: clock.monotonicMs() };
    return latest.result;
  };
}
