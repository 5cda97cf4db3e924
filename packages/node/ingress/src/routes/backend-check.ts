/**
 * Decides whether the ingress controller may connect to a backend address. It applies `targetRefusal` to the objects in
 * the controller's informer caches.
 */
import {
  type Namespace,
  type Node,
  type Pod,
  type Service,
  addressHolder,
  configMaps,
  enforcedLevel,
  externalIpAllowList,
  heldAddresses,
  namespaces,
  nodes,
  parseAllowList,
  pods,
  serviceAddresses,
  serviceCidrs,
} from '@flotilla/api';
import { type ApiClient, type Informer, createInformer, nameKey } from '@flotilla/api-client';
import {
  type Clock,
  type Logger,
  type NetworkAccess,
  type TargetCheck,
  type TargetTrust,
  isLoopbackAddress,
  isOwnAddress,
  targetRefusal,
} from '@flotilla/base';

interface BackendCheckOptions {
  readonly client: ApiClient;
  readonly services: Informer<Service>;
  /** The network from which the controller connects to backends. */
  readonly network: NetworkAccess;
  readonly clock: Clock;
  readonly logger: Logger;
}

const byAddress = 'address';

/**
 * Creates the checks for backend addresses. The caller must start the returned informers, and wait until they have
 * synced before it checks an address.
 */
export function createBackendChecks({ client, services, network, ...common }: BackendCheckOptions) {
  services.addIndexers({ [byAddress]: serviceAddresses });
  const informers = {
    namespaces: createInformer(client, namespaces, { ...common, transform: trimNamespace }),
    nodes: createInformer(client, nodes, { ...common, transform: trimNode }),
    pods: createInformer(client, pods, { ...common, transform: trimPod, indexers: { [byAddress]: heldAddresses } }),
    ranges: createInformer(client, serviceCidrs, common),
    allowLists: createInformer(client, configMaps, {
      ...common,
      namespace: externalIpAllowList.namespace,
      fieldSelector: `metadata.name=${externalIpAllowList.name}`,
    }),
  };
  /**
   * Returns true if the cluster's Service CIDR is in the loopback range. The API servers publish that CIDR in the
   * ServiceCIDR `kubernetes`.
   */
  const isOnLoopback = (): boolean => {
    const [range = ''] = informers.ranges.get(nameKey({ name: 'kubernetes' }))?.spec?.cidrs ?? [];
    return isLoopbackAddress(range.split('/')[0] ?? '');
  };

  return {
    informers,
    trustIn(name: string, { isEndpoint }: { readonly isEndpoint: boolean }): TargetTrust {
      const namespace = informers.namespaces.get(nameKey({ name }));
      // A namespace that is missing from the cache gets the lowest trust level, `tenant`, because it may enforce a Pod
      // Security level.
      if (!namespace || enforcedLevel(namespace) !== undefined) return 'tenant';
      return isEndpoint ? 'administrator' : 'privileged';
    },
    checkFor(namespace: string, trust: TargetTrust): TargetCheck {
      const check: TargetCheck = async (address) => {
        const known = addressHolder(address, namespace, {
          pods: informers.pods.byIndex(byAddress, address),
          services: services.byIndex(byAddress, address),
          nodes: informers.nodes.list(),
          ranges: informers.ranges.list().flatMap(({ spec }) => spec?.cidrs ?? []),
          allowList: parseAllowList(informers.allowLists.list()[0]),
        });
        const isLocal = known === 'outside' && trust === 'tenant' && (await isOwnAddress(address, network));
        return targetRefusal(address, { holder: isLocal ? 'machine' : known, trust, onLoopback: isOnLoopback() });
      };
      return Object.assign(check, { namespace });
    },
  };
}

function identity({ name, namespace, uid, resourceVersion }: Pod['metadata']): Pod['metadata'] {
  return { name, namespace, uid, resourceVersion };
}

function trimNamespace({ apiVersion, kind, metadata, spec, status }: Namespace): Namespace {
  return { apiVersion, kind, metadata: { ...identity(metadata), labels: metadata.labels }, spec, status };
}

function trimNode({ apiVersion, kind, metadata, spec: { podCIDR, podCIDRs }, status }: Node): Node {
  const addresses = status?.addresses;
  return { apiVersion, kind, metadata: identity(metadata), spec: { podCIDR, podCIDRs }, status: { addresses } };
}

/** Reduces a pod to its identity and the IP addresses that it currently holds, to keep the cache small. */
function trimPod(pod: Pod): Pod {
  const { apiVersion, kind, metadata } = pod;
  const podIPs = heldAddresses(pod).map((ip) => ({ ip }));
  return { apiVersion, kind, metadata: identity(metadata), spec: { containers: [] }, status: { podIPs } };
}
