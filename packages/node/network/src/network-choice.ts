/** Decides from the kubelet's flags how its pods are connected. */
import { OperatingError, ipFamilyOf, parseIpRange, parseIpv4Range } from '@flotilla/base';
import { tunnelAddressIn } from '@flotilla/api';
import { type CniSettings, cniConfigFile } from './machine/cni.ts';
import type { LinkMaker } from './machine/link-rules.ts';
import type { PodRouteSettings } from './pod-routes.ts';
import { isWithin } from './machine/route-plan.ts';
import type { TunnelSettings } from './tunnel/tunnel.ts';
import { tunnelDirectoryIn } from './tunnel/tunnel-setup.ts';

/** The kubelet's flags that concern the pod network. */
export interface NetworkFlags {
  readonly runtime: string;
  readonly 'node-ip': string;
  readonly 'pod-cidr': string | undefined;
  readonly 'cluster-cidr': readonly string[];
  readonly 'pod-routes': string;
  readonly 'hostname-override'?: string | undefined;
  readonly 'root-dir'?: string;
  readonly wireguard?: boolean;
  readonly 'service-cidr'?: string | undefined;
  readonly 'behind-nat'?: boolean;
  readonly 'external-addresses'?: readonly string[];
  readonly 'private-ports': readonly string[];
  readonly 'cni-conf-dir': string;
  readonly 'own-pod-network': boolean;
  readonly 'cni-bin-dir': readonly string[];
  readonly 'sandbox-namespaces': number | undefined;
  readonly 'stop-pods-on-exit': boolean;
  readonly 'end-pods-when-killed': boolean;
}

export interface NetworkChoice {
  /** True if the sandbox's pods are attached to the host network. */
  readonly usesMachine: boolean;
  /** The CNI settings, if CNI plugins attach the sandbox's pods to the network. */
  readonly cni: CniSettings | undefined;
  readonly routes: PodRouteSettings | undefined;
  /** The address that the Node has instead of `--node-ip`. Set only behind NAT. */
  readonly reportedAddress?: string | undefined;
}

/**
 * Chooses how pods are connected. The host's network is changed only if the kubelet runs as root and has an address
 * that other machines can reach.
 * @param allocated the Node's pod CIDR, if `--pod-cidr=auto` is set. The kubelet then manages the network for
 *   containerd too.
 * @throws OperatingError `INVALID_OPTIONS` if the flags ask for routes that cannot be set up, or a CIDR is invalid
 */
export function chooseNetwork(flags: NetworkFlags, allocated?: string): NetworkChoice {
  const { runtime, 'pod-routes': wanted, 'cluster-cidr': clusterRanges, 'cni-conf-dir': configDirectory } = flags;
  const [nodeAddress = ''] = flags['node-ip'].split(',');
  const isReached = ipFamilyOf(nodeAddress) === 'IPv4' && !isWithin(nodeAddress, ['127.0.0.0/8']);
  const ownsMachine = process.getuid?.() === 0 && flags['sandbox-namespaces'] === undefined && isReached;
  const usesMachine = ownsMachine && runtime === 'sandbox';
  const hasPlugins = ownsMachine && !flags['own-pod-network'] && cniConfigFile(configDirectory) !== undefined;
  const isManaged = allocated !== undefined && ownsMachine && !hasPlugins;
  const cni = usesMachine && hasPlugins ? { configDirectory, pluginDirectories: flags['cni-bin-dir'] } : undefined;
  const setsRoutes = wanted === 'auto' ? isManaged || (usesMachine && !hasPlugins) : wanted !== 'none';
  if (!setsRoutes) return { usesMachine, cni, routes: undefined };

  if (!ownsMachine || runtime === 'process') {
    throw invalid(
      `--pod-routes=${wanted} needs root, the sandbox or containerd runtime, and the machine's IPv4 address as --node-ip`,
    );
  }
  const broken = clusterRanges.find((range) => !parseIpRange(range));
  if (broken !== undefined) throw invalid(`--cluster-cidr: "${broken}" is not a CIDR`);
  const ownRanges = (allocated ?? flags['pod-cidr'] ?? '').split(',');
  if (!ownRanges.every((range) => parseIpRange(range) && isWithin(range, clusterRanges))) {
    throw invalid(`--pod-cidr must be a subnet of --cluster-cidr (${clusterRanges.join(',')}) that no other node uses`);
  }
  // A machine that was set up by `flotilla init` or `flotilla join` never routes directly, because most clouds drop
  // packets with a pod's address, even within a subnet.
  const mode = wanted === 'vxlan' || (wanted === 'auto' && isManaged) ? 'vxlan' : 'direct';
  const privatePorts = flags['private-ports'].map(Number);
  const tunnel = flags.wireguard === true ? chooseTunnel(flags, isManaged) : undefined;
  return {
    usesMachine,
    cni,
    ...(tunnel?.isBehindNat && { reportedAddress: tunnelAddressIn(ownRanges) }),
    routes: {
      mode,
      linkMaker: chooseLinkMaker({ hasOwnLinks: usesMachine && !hasPlugins, isManaged }),
      nodeAddress,
      ownRanges,
      clusterRanges,
      isManaged,
      privatePorts,
      ...(tunnel && { tunnel }),
      endWithKubelet: usesMachine && (flags['stop-pods-on-exit'] || flags['end-pods-when-killed']),
    },
  };
}

function chooseTunnel(flags: NetworkFlags, isManaged: boolean): TunnelSettings {
  const { 'hostname-override': nodeName, 'service-cidr': serviceRange = '', 'root-dir': root = '' } = flags;
  if (!isManaged || nodeName === undefined || !parseIpv4Range(serviceRange))
    throw invalid('--wireguard needs --pod-cidr=auto, --hostname-override, and an IPv4 range as --service-cidr');
  return {
    nodeName,
    serviceRange,
    directory: tunnelDirectoryIn(root),
    isBehindNat: flags['behind-nat'] === true,
    externalAddresses: flags['external-addresses'] ?? [],
  };
}

function chooseLinkMaker({ hasOwnLinks, isManaged }: Record<'hasOwnLinks' | 'isManaged', boolean>): LinkMaker {
  if (hasOwnLinks) return 'sandbox';
  return isManaged ? 'ptp' : 'plugins';
}

function invalid(message: string): OperatingError {
  return new OperatingError('INVALID_OPTIONS', message);
}
