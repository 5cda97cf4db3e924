/** The ports and programs that the node of a machine needs. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { metricsPorts } from '@flotilla/cluster';

export const cniDirectory = '/etc/cni/net.d';

export const dataPlanePorts = { vxlan: 4789, dns: 10053, ingressHttp: 10080, ingressHttps: 10443 } as const;

export interface NodePort {
  readonly protocol: 'tcp' | 'udp';
  readonly port: number;
  /** Completes "Flotilla needs it for …". */
  readonly purpose: string;
}

/** The ports that the data plane and the metrics servers bind at the node's address. Only servers run the ingress controller. */
export function nodePorts(role: 'server' | 'worker'): readonly NodePort[] {
  const { vxlan, dns, ingressHttp, ingressHttps } = dataPlanePorts;
  const ingress = role === 'server' ? [ingressHttp, ingressHttps] : [];
  const monitored =
    role === 'server' ? (['proxy', 'dns', 'scheduler', 'controllers'] as const) : (['proxy', 'dns'] as const);
  return [
    { protocol: 'udp', port: vxlan, purpose: 'the pod network (VXLAN)' },
    { protocol: 'udp', port: dns, purpose: 'cluster DNS' },
    { protocol: 'tcp', port: dns, purpose: 'cluster DNS' },
    ...ingress.map((port): NodePort => ({ protocol: 'tcp', port, purpose: 'the ingress controller' })),
    ...monitored.map((kind): NodePort => ({ protocol: 'tcp', port: metricsPorts[kind], purpose: `metrics (${kind})` })),
  ];
}

/** Program → its Debian package. */
export const nodeTools: Readonly<Record<string, string>> = { ip: 'iproute2', bridge: 'iproute2', nft: 'nftables' };

/** Why containerd could not connect pods, with the remedy; undefined if the CNI plugins are there. */
export function cniPluginsProblem(): string | undefined {
  const [directories, plugins] = [
    ['/opt/cni/bin', '/usr/lib/cni', '/usr/libexec/cni'],
    ['ptp', 'host-local', 'loopback'],
  ];
  if (directories.some((directory) => plugins.every((plugin) => existsSync(join(directory, plugin))))) return undefined;
  return `containerd needs the CNI plugins ${plugins.join(', ')} in one of ${directories.join(', ')}: install the package containernetworking-plugins`;
}

/** The ingress controller reads TLS Secrets, which no node's credential may. So it has its own, and runs on servers only. */
export const ingressUser = 'flotilla:ingress-controller';
/** The LoadBalancer Service in front of the ingress controllers. */
export const ingressService = { namespace: 'kube-system', name: 'flotilla-ingress' };

/** The proxy creates this file, and the kubelet starts no pod before. A reboot removes it together with the kernel's rules. */
export const policiesLoadedFile = '/run/flotilla/policies-loaded';

/** The path that the manifests of CSI drivers name. It must be the same on every node, which the state directory is not. */
export const csiDirectory = '/var/lib/kubelet';

/** Log collectors read the containers' logs in `pods` and `containers` below this directory. */
export const nodeLogDirectory = '/var/log';

/** Device plugins look for the kubelet's socket here. */
export const devicePluginDirectory = '/var/lib/kubelet/device-plugins';
