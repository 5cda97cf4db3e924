/** The two ways to connect a pod: the runtime's own routed veth pairs, or the host's CNI plugins. */
import { endAfter, endAll } from '@flotilla/base';
import type { PodSandboxMetadata } from '@flotilla/cri';
import type { Cni } from '@flotilla/network';
import type { AddressPool } from '../../process/address-pool.ts';
import { addPodLink, removePodLink, removePodNetwork } from './pod-network.ts';
import { type ClusterNamespaces, podNetwork } from '../../namespaces/cluster-namespaces.ts';

export interface PodLinks {
  /**
   * Connects the pod's network namespace, and creates it unless it exists.
   * @returns the pod's IPs
   */
  add(id: string, metadata: PodSandboxMetadata): Promise<readonly [string, ...string[]]>;
  /** Reserves the IP of a pod that an earlier runtime created. */
  hold(address: string): void;
  /** `hasNamespace` is false if the pod's network namespace went away with the cluster namespaces. */
  remove(pod: { readonly id: string; readonly address: string; readonly hasNamespace: boolean }): Promise<void>;
  /** Removes the network namespace of a pod that holds no address. */
  discard(id: string): Promise<void>;
}

export interface Ipv6Links {
  readonly router: string;
  /** The IPv6 address that corresponds to a pod's IPv4 address. */
  addressFor(address: string): string;
}

interface RoutedLinksOptions {
  readonly addresses: AddressPool;
  /** The node's address on its pods' veth pairs. */
  readonly router: string;
  /** Present in a dual-stack cluster. */
  readonly ipv6: Ipv6Links | undefined;
}

export function routedLinks(namespaces: ClusterNamespaces, { addresses, router, ipv6 }: RoutedLinksOptions): PodLinks {
  return {
    async add(id) {
      const address = addresses.allocate();
      try {
        const second = ipv6 && { address: ipv6.addressFor(address), router: ipv6.router };
        await addPodLink(namespaces, { id, address, router, ipv6: second });
        return second ? [address, second.address] : [address];
      } catch (error) {
        addresses.release(address);
        throw error;
      }
    },
    hold: (address) => addresses.hold(address),
    async remove({ id, address, hasNamespace }) {
      if (hasNamespace) await removePodLink(namespaces, { id, address });
      addresses.release(address);
    },
    discard: (id) => removePodNetwork(namespaces, id),
  };
}

const emptyNetwork = `{ [ -e "/run/netns/$1" ] || ip netns add "$1"; } && nsenter --net="/run/netns/$1" sh -ec '
echo 0 > /proc/sys/net/ipv4/ip_unprivileged_port_start
ip link set lo up'`;

export function pluginLinks(namespaces: ClusterNamespaces, cni: Cni): PodLinks {
  const discard = (id: string): Promise<void> => endAll([() => cni.remove(id), () => removePodNetwork(namespaces, id)]);
  return {
    async add(id, metadata) {
      await namespaces.run(emptyNetwork, [id]);
      const pod = { id, metadata, namespacePath: podNetwork(namespaces, id) };
      return cni.add(pod).catch((error: unknown) => endAfter(error, [() => removePodNetwork(namespaces, id)]));
    },
    // The plugins track the addresses themselves.
    hold: () => undefined,
    remove: ({ id, hasNamespace }) => (hasNamespace ? discard(id) : cni.remove(id)),
    discard,
  };
}
