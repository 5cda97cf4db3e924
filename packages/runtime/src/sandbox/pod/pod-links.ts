/** The two ways to give a pod its network: the runtime's own routed links, or the machine's CNI plugins. */
import { endAfter, endAll } from '@flotilla/base';
import type { PodSandboxMetadata } from '@flotilla/cri';
import type { Cni } from '@flotilla/network';
import type { AddressPool } from '../../process/address-pool.ts';
import { addPodLink, removePodLink, removePodNetwork } from './pod-network.ts';
import { type ClusterNamespaces, podNetwork } from '../../namespaces/cluster-namespaces.ts';

export interface PodLinks {
  /** Makes the pod's network namespace, and connects it. @returns the pod's addresses */
  add(id: string, metadata: PodSandboxMetadata): Promise<readonly [string, ...string[]]>;
  /** A pod of an earlier runtime keeps its address. */
  hold(address: string): void;
  /** `hasNamespace` is false for a pod whose world has ended, and has taken the pod's namespace along. */
  remove(pod: { readonly id: string; readonly address: string; readonly hasNamespace: boolean }): Promise<void>;
  /** Removes the network namespace of a pod that holds no address. */
  discard(id: string): Promise<void>;
}

export interface Ipv6Links {
  readonly router: string;
  /** The address of IPv6 that goes with a pod's address of IPv4. */
  addressFor(address: string): string;
}

interface RoutedLinksOptions {
  readonly addresses: AddressPool;
  /** The node's address on the links of its pods. */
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

const emptyNetwork = `ip netns add "$1" && nsenter --net="/run/netns/$1" sh -ec '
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
