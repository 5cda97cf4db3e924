/** Extends the remedies of findings about blocked ports with the exact commands for this machine's firewall. */
import type { Finding } from '@flotilla/api';
import { timeoutSignal, unlessAborted } from '@flotilla/base';
import { podNetworks } from '@flotilla/network';
import { machinePorts } from '../spec.ts';
import { type Firewall, type PortRange, activeFirewall, commandsToOpen } from '../system/firewall.ts';

interface Machines {
  /** The name of this machine's node. */
  readonly nodeName: string;
  readonly nodes: readonly {
    readonly name: string;
    readonly role: string;
    readonly address: string;
    readonly isEncrypted?: boolean;
  }[];
}

const firewallTimeoutMs = 5_000;

/**
 * Returns the findings, with firewall commands appended to each remedy that requires opening a port on this machine.
 * @param findFirewall detects the active firewall. It is called only if a finding may be caused by this machine's
 *   firewall.
 */
export async function addFirewallCommands(
  findings: readonly Finding[],
  machines: Machines,
  findFirewall: () => Promise<Firewall | undefined> = activeFirewall,
): Promise<readonly Finding[]> {
  if (!findings.some((finding) => neededOpening(finding, machines))) return findings;
  // A failure to detect the firewall is ignored, because the remedies already name the ports to open.
  const [found] = await Promise.allSettled([unlessAborted(findFirewall(), timeoutSignal(firewallTimeoutMs))]);
  const firewall = found.status === 'fulfilled' ? found.value : undefined;
  return findings.map((finding) => {
    const opening = neededOpening(finding, machines);
    if (!firewall || !opening) return finding;
    const commands = commandsToOpen(firewall, [opening.port], opening.from).join('; ');
    return { ...finding, remedy: `${finding.remedy}. This machine runs ${firewall}: \`${commands}\`` };
  });
}

function neededOpening(
  { code, subject }: Finding,
  { nodeName, nodes }: Machines,
): { readonly port: PortRange; readonly from: readonly string[] } | undefined {
  // The addresses are validated because each node reports its own, and they are inserted into a shell command.
  const others = nodes.filter(({ name, address }) => name !== nodeName && /^[\d.]+$/.test(address));
  const opening = (port: PortRange, senders: typeof nodes) =>
    senders.length === 0 ? undefined : { port, from: senders.map(({ address }) => address) };
  const isOwn = subject === `node/${nodeName}`;
  if (code === 'pod-network-blocked') {
    const senders = others.filter(({ name }) => isOwn || subject === `node/${name}`);
    const { port } = nodes.some(({ isEncrypted }) => isEncrypted) ? podNetworks.encrypted : podNetworks.plain;
    return opening({ protocol: 'udp', port }, senders);
  }
  if (isOwn && code === 'api-server-blocked') return opening({ protocol: 'tcp', port: machinePorts.api }, others);
  if (!isOwn || code !== 'kubelet-unreachable') return undefined;
  const servers = others.filter(({ role }) => role === 'server');
  return opening({ protocol: 'tcp', port: machinePorts.kubelet }, servers);
}
