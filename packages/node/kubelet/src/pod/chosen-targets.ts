/**
 * Restricts the addresses that a pod's author can make the kubelet connect to: the `host` of a probe or hook, and image
 * registries. It checks those addresses with `targetRefusal`, but only in namespaces that enforce a Pod Security level.
 * In other namespaces, a pod could use the host's network directly anyway.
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
import { type ApiClient, isForbidden } from '@flotilla/api-client';
import { type Clock, type TargetCheck, isOwnAddress, targetRefusal } from '@flotilla/base';
import { readEnforcedLevel } from './pod-security.ts';

export interface TargetChecks {
  /** Returns the address check for a pod's image pulls, or undefined if they are unrestricted. */
  forPulls(pod: Pod, signal: AbortSignal): Promise<TargetCheck | undefined>;
  /**
   * Returns the address check for the `host` of a pod's probes and hooks, or undefined if that field is unrestricted.
   */
  forProbes(pod: Pod, signal: AbortSignal): Promise<TargetCheck | undefined>;
}

export interface TargetCheckOptions {
  readonly client: ApiClient;
  readonly services: { listSynced(): Promise<readonly Service[]> };
  /** The CIDRs of all pods in the cluster. Empty if the kubelet does not know them. */
  readonly podCidrs: readonly string[];
  /**
   * Returns the pods of this node. They are needed because a CNI plugin may give pods addresses outside all known
   * CIDRs.
   */
  pods(): readonly Pod[];
  currentNode(): Node | undefined;
  readonly clock: Clock;
}

/** How long data from the API server is cached. The cache is needed because a probe may run every second. */
const keepMs = 10_000;

export function createTargetChecks(options: TargetCheckOptions): TargetChecks {
  const { client, services, podCidrs, clock } = options;
  /**
   * Caches whether each pod's namespace enforces a Pod Security level. The key is the pod object, so the entry is
   * dropped whenever the pod changes.
   */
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
      // Use the last known result, so that probes do not start failing while the API server is unreachable. Without
      // one, assume that the namespace enforces a Pod Security level.
      return known?.isEnforced ?? true;
    }
  };

  // The two reads below have fallbacks, because they can fail in normal operation. A kubelet may lack permission to
  // list Nodes, and a local cluster has no ConfigMap with the allow list of external IPs.
  const listNodes = cachedRead<readonly Node[] | 'forbidden' | 'unavailable'>(clock, {
    read: async () => (await client.resource(nodes).list({ resourceVersion: '0' })).items,
    fallback: (error) => (isForbidden(error) ? 'forbidden' : 'unavailable'),
  });
  const readAllowList = cachedRead(clock, {
    read: async () => parseAllowList(await client.resource(configMaps).get(externalIpAllowList)),
    fallback: () => parseAllowList(undefined),
  });

  const checkFor =
    (namespace: string | undefined, purpose: 'probe' | 'pull'): TargetCheck =>
    async (address) => {
      const listed = await listNodes();
      const knownNodes =
        typeof listed === 'string' ? [options.currentNode()].filter((one) => one !== undefined) : listed;
      const cluster = { pods: options.pods(), services: await services.listSynced(), nodes: knownNodes };
      const known = addressHolder(address, namespace, {
        ...cluster,
        ranges: podCidrs,
        allowList: await readAllowList(),
      });
      const holder = known === 'outside' && (await isOwnAddress(address)) ? 'machine' : known;
      // Without the list, any other address could be a node's. Kubernetes' Node authorizer never allows that list, so
      // under it a refusal would block all of a tenant's pulls for ever.
      const isUnknown = listed === 'unavailable' || (listed === 'forbidden' && purpose === 'probe');
      if (holder === 'outside' && isUnknown)
        return `${address} may be an address of a node, and the kubelet has failed to list Nodes`;
      return targetRefusal(address, { holder, trust: 'tenant' });
    };
  /**
   * Checks the addresses to which a tenant's image pulls connect, and allows only addresses outside the cluster. It is
   * the same for all namespaces, because pulls share their connections.
   */
  const pullCheck = checkFor(undefined, 'pull');

  return {
    forPulls: async (pod, signal) => ((await isTenant(pod, signal)) ? pullCheck : undefined),
    async forProbes(pod, signal) {
      const needsCheck = pod.spec.hostNetwork !== true && (await isTenant(pod, signal));
      const { namespace } = pod.metadata;
      return needsCheck ? Object.assign(checkFor(namespace, 'probe'), { namespace }) : undefined;
    },
  };
}

/**
 * Wraps `read` in a cache, so that it is called at most once per `keepMs`. If a read fails, the wrapper returns the
 * result of the last successful read, or the fallback if there is none.
 */
function cachedRead<T>(
  clock: Clock,
  { read, fallback }: { read(): Promise<T>; fallback(error: unknown): T },
): () => Promise<T> {
  let latest: { readonly result: Promise<T>; readonly atMs: number } | undefined;
  let lastRead: T | undefined;
  return () => {
    if (latest && clock.monotonicMs() - latest.atMs < keepMs) return latest.result;
    const result = read().then(
      (value) => (lastRead = value),
      (error: unknown) => lastRead ?? fallback(error),
    );
    latest = { result, atMs: clock.monotonicMs() };
    return latest.result;
  };
}
