/**
 * Makes `host.flotilla.internal` lead to the programs that listen at all addresses of the machine, as Docker's `host-gateway` does. Each
 * node translates it to one of the machine's own addresses, which pods reach anyway. The ports of `network.hostPorts` are left out:
 * they lead to the machine's localhost (`host-ports.ts`). So do these ports of a node's own 127.0.0.1, for the pods on the node's network.
 */
import { type NetworkInterfaceInfo, networkInterfaces } from 'node:os';
import { type Clock, type EndStep, type Logger, createTaskGroup, errorMessageOf, sleep } from '@flotilla/base';
import type { OwnedNamespaces } from '@flotilla/runtime';

/** A laptop gets another address in each network, and nodes can be added. */
const pollMs = 5_000;

/** Arguments: the rules; further rules that a kernel may lack the means for; the names of the nodes' network namespaces. */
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

/** Keeps the current address while the machine has it. Undefined if the machine has only loopback addresses. */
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
 * A connection to 127.0.0.1 is redirected only if the node has refused it, so a pod that listens there keeps its port. That works as in
 * docs/decisions/one-url-for-an-ingress.md: `probe` spares the client the second after which TCP repeats its SYN.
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

/** Needs nftables. A failure is logged, and tried again when the machine's address or the nodes have changed. */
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
  group.run("the machine's address", async (signal) => {
    while (!signal.aborted) {
      await update().catch((error: unknown) =>
        logger.warn("pods can't reach the machine as host-gateway", { reason: errorMessageOf(error) }),
      );
      await sleep(clock, pollMs, signal);
    }
  });
  return () => group.close();
}
