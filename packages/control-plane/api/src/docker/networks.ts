/**
 * Docker's networks that span namespaces. Services and pods name a network by a name of their own namespace. A label of the Namespace
 * says which network of the cluster that is. Tenants can't label their namespace, so they can't join a network.
 *
 *     Namespace shop    network.flotilla.dev/default: shop-default
 *     Namespace proxy   network.flotilla.dev/backend: shop-default     its `backend` is the `default` of shop
 */
import type { Namespace } from '../object.ts';

export const dockerNetworkLabels = {
  /** Followed by the namespace's own name of a network. The value is the network's name in the cluster. */
  memberPrefix: 'network.flotilla.dev/',
  /** Followed by the namespace's own name of a network that it defines as internal. The value is `true`. */
  internalPrefix: 'internal.network.flotilla.dev/',
} as const;

export interface NetworkMember {
  readonly namespace: string;
  /** That namespace's own name of the network. */
  readonly network: string;
  readonly isInternal: boolean;
}

function membershipsOf({ metadata: { labels = {} } }: Namespace): readonly (readonly [own: string, shared: string])[] {
  const { memberPrefix } = dockerNetworkLabels;
  return Object.entries(labels)
    .filter(([key]) => key.startsWith(memberPrefix))
    .map(([key, shared]) => [key.slice(memberPrefix.length), shared]);
}

/** Returns the cluster-wide names of a namespace's networks. Index namespaces by them. */
export function listDockerNetworks(namespace: Namespace): readonly string[] {
  return membershipsOf(namespace).map(([, shared]) => shared);
}

/**
 * Returns the other members of one network of a namespace, sorted by namespace.
 * @param withNetwork finds the namespaces for which `listDockerNetworks` returns a name
 */
export function findNetworkMembers(
  namespace: Namespace | undefined,
  network: string,
  withNetwork: (sharedName: string) => readonly Namespace[],
): readonly NetworkMember[] {
  const sharedName = namespace?.metadata.labels?.[dockerNetworkLabels.memberPrefix + network];
  if (sharedName === undefined) return [];
  return withNetwork(sharedName)
    .flatMap((other) =>
      membershipsOf(other)
        .filter(([, shared]) => shared === sharedName)
        .map(([own]) => ({
          namespace: other.metadata.name,
          network: own,
          isInternal: other.metadata.labels?.[dockerNetworkLabels.internalPrefix + own] === 'true',
        })),
    )
    .filter((member) => member.namespace !== namespace?.metadata.name || member.network !== network)
    .sort((a, b) => (a.namespace < b.namespace ? -1 : 1));
}
