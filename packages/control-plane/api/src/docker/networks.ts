/**
 * Models Docker networks that span several namespaces. Services and pods refer to a network by a name that is local to
 * their namespace. A label on the Namespace maps that local name to a cluster-wide network name. Tenants can't label
 * their own Namespace, so they can't join a network on their own.
 *
 *     Namespace shop    network.flotilla.dev/default: shop-default
 *     Namespace proxy   network.flotilla.dev/backend: shop-default     `backend` in proxy is `default` in shop
 */
import type { Label } from '../metadata-keys.ts';
import type { Namespace } from '../object.ts';

export const dockerNetworkLabels = {
  /**
   * The prefix of the Namespace label with which a namespace joins a Docker network. The rest of the key is the
   * network's name within the namespace, and the value is its cluster-wide name.
   */
  memberPrefix: 'network.flotilla.dev/' satisfies Label<{
    on: 'Namespace';
    value: 'text';
    writer: 'administrator';
    isPublic: false;
  }>,
  /**
   * The prefix of the Namespace label that marks a network as internal. The rest of the key is the network's name
   * within the namespace, and the value is `true`.
   */
  internalPrefix: 'internal.network.flotilla.dev/' satisfies Label<{
    on: 'Namespace';
    value: 'boolean';
    writer: 'administrator';
    isPublic: false;
  }>,
} as const;

export interface NetworkMember {
  readonly namespace: string;
  /** The local name that the member namespace uses for the network. */
  readonly network: string;
  readonly isInternal: boolean;
}

function membershipsOf({ metadata: { labels = {} } }: Namespace): readonly (readonly [own: string, shared: string])[] {
  const { memberPrefix } = dockerNetworkLabels;
  return Object.entries(labels)
    .filter(([key]) => key.startsWith(memberPrefix))
    .map(([key, shared]) => [key.slice(memberPrefix.length), shared]);
}

/**
 * Returns the cluster-wide names of the networks that a namespace has joined. Use this as an index function for
 * Namespaces.
 */
export function listDockerNetworks(namespace: Namespace): readonly string[] {
  return membershipsOf(namespace).map(([, shared]) => shared);
}

/**
 * Returns the other members of one of a namespace's networks, sorted by namespace.
 * @param withNetwork returns the Namespaces that have joined the network with the given cluster-wide name (see
 *   `listDockerNetworks`)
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
