/**
 * Lets pods use `host.flotilla.internal` to reach programs that listen on all of the machine's addresses, like Docker's
 * `host-gateway`. Each node DNATs that name's address to one of the machine's own addresses, which pods can already
 * reach.
 *
 * The ports in `network.hostPorts` are excluded, because `host-ports.ts` forwards them to the machine's localhost. Pods
 * that use `hostNetwork` can also reach those forwarded ports on their node's 127.0.0.1.
 */
import { type NetworkInterfaceInfo, networkInterfaces } from 'node:os';
import { type Clock, type EndStep, type Logger, createTaskGroup, repeat } from '@flotilla/base';
import type { OwnedNamespaces } from '@flotilla/runtime';

/**
 * How often the nodes' nftables rules for `host.flotilla.internal` are checked. They must be updated when a laptop
 * moves to another network and gets a new address, and when nodes are added.
 */
const pollMs = 5_000;

/**
 * A shell script that loads nftables rules on each node. Its arguments are the required rules, optional rules that the
 * kernel may not support, and the names of the nodes' network namespaces.
 */
const loadRules = `set -e
rules=$1 optional=$2
shift 2
if [ -n "$optional" ] && nft --check "$optional" 2>/dev/null; then rules="$rules; $optional"; fi
for network; do nsenter --net="/run/netns/$network" nft "$rules"; done`;

interface HostAccess {
  /** The address of `host.flotilla.internal`. */
  readonly address: string;
  readonly ports: readonly number[];
}

interface MachineAddressOptions {
  readonly hostAccess: HostAccess;
  /** Returns the names of the nodes' network namespaces. */
  listNetworks(): readonly string[];
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Chooses one of the machine's IPv4 addresses, keeping `current` as long as the machine still has it. Returns undefined
 * if the machine has only loopback addresses.
 */
export function chooseMachineAddress(
  interfaces: readonly Pick<NetworkInterfaceInfo, 'address' | 'family' | 'internal'>[],
  current: string | undefined,
): string | undefined {
  const usable = interfaces.filter(({ family, internal }) => family === 'IPv4' && !internal);
  return (usable.find(({ address }) => address === current) ?? usable[0])?.address;
}

function buildRules({ address, ports }: HostAccess, target: string | undefined): string {
  const rules = [
    ...(ports.length > 0 ? [`ip daddr ${address} tcp dport { ${ports.join(', ')} } accept;`] : []),
    ...(target === undefined ? [] : [`ip daddr ${address} dnat to ${target};`]),
  ];
  const chains = ['prerouting', 'output'].map(
    (hook) => `chain ${hook} { type nat hook ${hook} priority -90; ${rules.join(' ')} };`,
  );
  return `add table ip machine; delete table ip machine; table ip machine { ${chains.join(' ')} }`;
}

/**
 * Builds the nftables rules that redirect the `hostPorts` on a node's 127.0.0.1 to the machine. A connection is
 * redirected only after the node has refused it, so a pod that listens on such a port keeps it.
 * docs/internals/decisions/one-url-for-an-ingress.md explains the technique. The `probe` rules save the client the
 * one-second wait until TCP retransmits its SYN.
 */
function buildLocalhostRules({ address, ports }: HostAccess): { readonly rules: string; readonly probe: string } {
  const reset = 'add table ip machine-localhost; delete table ip machine-localhost';
  if (ports.length === 0) return { rules: reset, probe: '' };
  const table = (...parts: readonly string[]): string => `table ip machine-localhost { ${parts.join('; ')}; }`;
  const listed = `{ ${ports.join(', ')} }`;
  const refusal = `ip saddr 127.0.0.1 tcp sport ${listed} tcp flags == rst | ack tcp sequence 0`;
  const firstPacket = `ip daddr 127.0.0.1 tcp dport ${listed} tcp flags & (syn | ack) == syn`;
  const redirection = table(
    'set refused { type inet_service . inet_service; flags dynamic, timeout; timeout 5s; size 65535; }',
    `chain refusals { type filter hook output priority filter; ${refusal} update @refused { tcp dport . tcp sport } drop; }`,
    `chain destination { type nat hook output priority -110; ip daddr 127.0.0.1 tcp sport . tcp dport @refused dnat to ${address}; }`,
    `chain source { type nat hook postrouting priority srcnat; ip saddr 127.0.0.0/8 ip daddr ${address} masquerade; }`,
  );
  return {
    rules: `${reset}; ${redirection}`,
    probe: table(`chain probe { type filter hook output priority raw; ${firstPacket} dup to 127.0.0.1 device lo; }`),
  };
}

/**
 * Keeps the nftables rules for `host.flotilla.internal` up to date on all nodes, and returns a function that stops
 * doing so. A failure is logged, and is retried only when the machine's address or the set of nodes changes.
 */
export function followMachineAddress(namespaces: OwnedNamespaces, options: MachineAddressOptions): EndStep {
  const { hostAccess, listNetworks, clock, logger } = options;
  const group = createTaskGroup();
  let target: string | undefined;
  let loaded = '';
  const localhost = buildLocalhostRules(hostAccess);
  const update = async (): Promise<void> => {
    target = chooseMachineAddress(
      Object.values(networkInterfaces()).flatMap((all) => all ?? []),
      target,
    );
    const args = [`${buildRules(hostAccess, target)}; ${localhost.rules}`, localhost.probe, ...listNetworks()];
    if (args.join() === loaded) return;
    loaded = args.join();
    await namespaces.run(loadRules, args);
  };
  const warning = { logger, message: "pods can't reach the machine as host-gateway" };
  group.run("the machine's address", (signal) => repeat(update, { clock, signal, periodMs: pollMs, warning }));
  return () => group.close();
}
