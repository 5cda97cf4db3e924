/**
 * Connects pods to the network in one of two ways: with veth pairs that the runtime routes itself, or with the host's
 * CNI plugins.
 */
import { endAfter, endAll } from '@flotilla/base';
import type { PodSandboxMetadata } from '@flotilla/cri';
import type { Cni } from '@flotilla/network';
import type { AddressPool } from '../../process/address-pool.ts';
import { addPodLink, removePodLink, removePodNetwork } from './pod-network.ts';
import { type ClusterNamespaces, podNetwork } from '../../namespaces/cluster-namespaces.ts';

export interface PodLinks {
  /**
   * Connects the pod's network namespace to the node, and creates the namespace first if it does not exist.
   * @returns the pod's IPs
   */
  add(id: string, metadata: PodSandboxMetadata): Promise<readonly [string, ...string[]]>;
  /** Reserves the IP of a pod that an earlier runtime created. */
  hold(address: string): void;
  /**
   * Removes the pod's network and releases its IP. `hasNamespace` is false if the pod's network namespace was already
   * destroyed together with the cluster's namespaces.
   */
  remove(pod: { readonly id: string; readonly address: string; readonly hasNamespace: boolean }): Promise<void>;
  /** Removes the network namespace of a pod that has no IP address allocated. */
  discard(id: string): Promise<void>;
}

export interface Ipv6Links {
  readonly router: string;
  /** Returns the IPv6 address that corresponds to a pod's IPv4 address. */
  addressFor(address: string): string;
}

interface RoutedLinksOptions {
  readonly addresses: AddressPool;
  /** The node's IP address on the veth pairs, which pods use as their gateway. */
  readonly router: string;
  /** The IPv6 gateway and address mapping. Set only in a dual-stack cluster. */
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
    // Nothing has to be reserved, because the CNI plugins track allocated addresses themselves.
    hold: () => undefined,
    remove: ({ id, hasNamespace }) => (hasNamespace ? discard(id) : cni.remove(id)),
    discard,
  };
}
