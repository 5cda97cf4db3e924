/** Lists the ports, programs and directories that a machine needs in order to run a node. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { metricsPorts } from '@flotilla/api-client/daemon';
import { podNetworks } from '@flotilla/network';

export const cniDirectory = '/etc/cni/net.d';

export const dataPlanePorts = { dns: 10053, ingressHttp: 10080, ingressHttps: 10443 } as const;

export interface NodePort {
  readonly protocol: 'tcp' | 'udp';
  readonly port: number;
  /** The purpose of the port, as a noun phrase for messages, such as "cluster DNS". */
  readonly purpose: string;
}

/**
 * Returns the ports that the data plane and the metrics servers bind on the node's address. The ingress controller's
 * ports are included only for servers.
 */
export function nodePorts(role: 'server' | 'worker'): readonly NodePort[] {
  const { dns, ingressHttp, ingressHttps } = dataPlanePorts;
  const ingress = role === 'server' ? [ingressHttp, ingressHttps] : [];
  const monitored =
    role === 'server' ? (['proxy', 'dns', 'scheduler', 'controllers'] as const) : (['proxy', 'dns'] as const);
  return [
    ...Object.values(podNetworks).map(({ port, title }): NodePort => ({
      protocol: 'udp',
      port,
      purpose: `the pod network (${title})`,
    })),
    { protocol: 'udp', port: dns, purpose: 'cluster DNS' },
    { protocol: 'tcp', port: dns, purpose: 'cluster DNS' },
    ...ingress.map((port): NodePort => ({ protocol: 'tcp', port, purpose: 'the ingress controller' })),
    ...monitored.map((kind): NodePort => ({ protocol: 'tcp', port: metricsPorts[kind], purpose: `metrics (${kind})` })),
  ];
}

/** Maps each program that a node needs to the Debian package that provides it. */
export const nodeTools: Readonly<Record<string, string>> = { ip: 'iproute2', bridge: 'iproute2', nft: 'nftables' };

/**
 * Checks that containerd finds the CNI plugins that it needs. Returns a message with the remedy if it does not.
 * @param searched the directories in which containerd looks, or none if they are unknown
 */
export function cniPluginsProblem(searched: readonly string[]): string | undefined {
  const [usual, plugins] = [
    ['/opt/cni/bin', '/usr/lib/cni', '/usr/libexec/cni'],
    ['ptp', 'host-local', 'loopback'],
  ];
  const hasPlugins = (...directories: readonly string[]): boolean =>
    plugins.every((plugin) => directories.some((directory) => existsSync(join(directory, plugin))));
  const directories = searched.length > 0 ? searched : usual;
  if (hasPlugins(...directories)) return undefined;
  const installed = usual.find((directory) => hasPlugins(directory));
  const remedy = installed
    ? `set bin_dir = "${installed}" in the cni section of /etc/containerd/config.toml, and restart containerd`
    : 'install the package containernetworking-plugins';
  return `containerd needs the CNI plugins ${plugins.join(', ')} in ${directories.join(' or ')}: ${remedy}`;
}

/** The LoadBalancer Service in front of the ingress controllers. */
export const ingressService = { namespace: 'kube-system', name: 'flotilla-ingress' };

/**
 * The marker file that the proxy creates once it has loaded the network policies. The kubelet starts no pod until the
 * file exists. A reboot removes the file along with the kernel's rules.
 */
export const policiesLoadedFile = '/run/flotilla/policies-loaded';

/**
 * The kubelet directory that the manifests of CSI drivers expect. It must be the same on every node, so it cannot be
 * inside the state directory, whose path varies.
 */
export const csiDirectory = '/var/lib/kubelet';

/**
 * The directory whose `pods` and `containers` subdirectories hold the container logs, where log collectors expect them.
 */
export const nodeLogDirectory = '/var/log';

/** The directory in which device plugins look for the kubelet's socket. */
export const devicePluginDirectory = '/var/lib/kubelet/device-plugins';

/**
 * The users whom a machine's DNS server and proxy impersonate, so that their requests have only the rights that they
 * need. They authenticate with the node's certificate, so removing a node still revokes all of its access.
 */
export const dataPlaneUsers = { dns: 'system:kube-dns', proxy: 'system:kube-proxy' } as const;
