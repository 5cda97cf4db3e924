/**
 * Builds the firewall advice that `init` and `join` print: which ports to open on this machine and, after a failure,
 * which machine's firewall is the likely cause.
 */
import { OperatingError, cidrsOverlap, errorCodeOf, errorMessageOf } from '@flotilla/base';
import { type IpRoute, type MachineRecord, type StateDirectory, queryIp } from '@flotilla/cluster';
import { type PodNetwork, podNetworks } from '@flotilla/network';
import { dataPlanePorts } from '../requirements.ts';
import { machinePorts } from '../spec.ts';
import { type Firewall, type PortRange, activeFirewall, commandsToOpen } from '../system/firewall.ts';
import { readAcceptedConfig } from '../config/accepted-config.ts';
import type { MachineConfig } from '../config/machine-config.ts';

/** The facts about a machine that its firewall advice depends on. */
export interface FirewallSite extends Pick<MachineRecord, 'role' | 'address'> {
  readonly firewall: Firewall | undefined;
  readonly podNetwork: PodNetwork;
  /** The subnet of the machine's address. Undefined if there is none, as on some cloud machines. */
  readonly subnet: string | undefined;
}

const tcp = (port: number): PortRange => ({ protocol: 'tcp', port });
const udp = (port: number): PortRange => ({ protocol: 'udp', port });
const indent = (lines: readonly string[]): readonly string[] => lines.map((line) => `    ${line}`);

export const wantedPodNetwork = (config: MachineConfig | undefined): PodNetwork =>
  config?.trustedNetwork === true ? podNetworks.plain : podNetworks.encrypted;

/** Returns the ports that the other machines of the cluster connect to. */
function portsBetweenMachines(role: MachineRecord['role'], { port }: PodNetwork): readonly PortRange[] {
  const { api, kubelet, storeClients, storePeers } = machinePorts;
  const { dns, ingressHttp, ingressHttps } = dataPlanePorts;
  const ofServer = [api, storeClients, storePeers, ingressHttp, ingressHttps];
  return [...[...(role === 'server' ? ofServer : []), kubelet, dns].map(tcp), udp(dns), udp(port)];
}

export async function readFirewallSite(
  { role, address, interface: link }: MachineRecord,
  state: StateDirectory,
): Promise<FirewallSite> {
  const routes = await queryIp<IpRoute>('route', 'show', 'dev', link, 'scope', 'link');
  const subnet = routes.find(({ dst }) => dst.includes('/') && cidrsOverlap(dst, `${address}/32`))?.dst;
  return {
    role,
    address,
    subnet,
    podNetwork: wantedPodNetwork(readAcceptedConfig(state)),
    firewall: await activeFirewall(),
  };
}

function openForMachines(firewall: Firewall, { role, subnet, podNetwork }: FirewallSite): readonly string[] {
  return [
    subnet === undefined
      ? 'To open the ports that the other machines need, run this with the ADDRESS of each:'
      : `To open the ports that the other machines need, run this, and repeat it for each machine outside ${subnet}:`,
    '',
    ...indent(commandsToOpen(firewall, portsBetweenMachines(role, podNetwork), [subnet ?? 'ADDRESS'])),
    '',
  ];
}

/**
 * Returns the lines, printed at the end of `init` and `join`, that explain which ports to open. Returns no lines if no
 * firewall is active.
 */
export function describePortsToOpen(site: FirewallSite): readonly string[] {
  const { firewall } = site;
  if (firewall === undefined) return [];
  return [
    '',
    `${firewall} is active. Flotilla has allowed the traffic of its own pods, and has opened no port.`,
    ...openForMachines(firewall, site),
    'Published ports stay closed until you open them. This opens those of Ingresses; do the same for the port of a',
    'LoadBalancer, a node port or a host port:',
    '',
    ...indent(commandsToOpen(firewall, [tcp(80), tcp(443)])),
  ];
}

/**
 * Returns firewall advice for when the other machines cannot reach this one. Returns no lines if no firewall is active
 * here.
 */
export function adviseOpeningHere(site: FirewallSite): readonly string[] {
  return site.firewall ? [`${site.firewall} is active on this machine.`, ...openForMachines(site.firewall, site)] : [];
}

/**
 * Returns the commands that open ports on another machine. They cover both ufw and firewalld, because this machine
 * cannot detect which firewall the other one runs.
 */
function adviseOpeningThere(ports: readonly PortRange[], ownAddress: string): readonly string[] {
  return (['ufw', 'firewalld'] as const).flatMap((firewall) => [
    `If ${firewall} is active there, run there:`,
    ...indent(commandsToOpen(firewall, ports, [ownAddress])),
  ]);
}

/**
 * Returns firewall advice for when this machine cannot reach a server. The commands open all ports that a server needs,
 * so that the next attempt succeeds.
 */
export function adviseOpeningServer(ownAddress: string, podNetwork: PodNetwork): readonly string[] {
  return adviseOpeningThere(portsBetweenMachines('server', podNetwork), ownAddress);
}

/**
 * Returns firewall advice for a pod network that does not work. The other machines probe this one continuously, so the
 * tunnel has received packets if and only if its port is open on this machine.
 */
export function adviseOpeningTunnel(site: FirewallSite, receivedPackets: number): readonly string[] {
  if (receivedPackets === 0) return ['No packet of the pod network has arrived here.', ...adviseOpeningHere(site)];
  return [
    'Packets of the pod network arrive here, so look at the firewall of the other side.',
    ...adviseOpeningThere([udp(site.podNetwork.port)], site.address),
  ];
}

/** Returns a copy of the error, with the same code, that has the advice appended to its message. */
export function withAdvice(error: unknown, advice: readonly string[]): OperatingError {
  const message = [errorMessageOf(error), ...advice].join('\n');
  return new OperatingError(errorCodeOf(error) ?? 'SET_UP_FAILED', message, { cause: error });
}
