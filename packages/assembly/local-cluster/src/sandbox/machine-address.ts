/**
 * Makes `host.flotilla.internal` lead to the programs that listen at all addresses of the machine, as Docker's `host-gateway` does. Each
 * node translates it to one of the machine's own addresses, which pods reach anyway. The ports of `network.hostPorts` are left out:
 * they lead to the machine's localhost (`host-ports.ts`).
 */
import { type NetworkInterfaceInfo, networkInterfaces } from 'node:os';
import { type Clock, type EndStep, type Logger, createTaskGroup, errorMessageOf, sleep } from '@flotilla/base';
import type { OwnedNamespaces } from '@flotilla/runtime';

/** A laptop gets another address in each network, and nodes can be added. */
const pollMs = 5_000;

/** Arguments: the rules; the names of the nodes' network namespaces. */
const loadRules = `set -e
rules=$1
shift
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

/** Needs nftables. A failure is logged, and tried again when the machine's address or the nodes have changed. */
export function followMachineAddress(namespaces: OwnedNamespaces, options: MachineAddressOptions): EndStep {
  const { hostAccess, listNetworks, clock, logger } = options;
  const group = createTaskGroup();
  let target: string | undefined;
  let loaded = '';
  const update = async (): Promise<void> => {
    target = chooseMachineAddress(
      Object.values(networkInterfaces()).flatMap((all) => all ?? []),
      target,
    );
    const args = [buildRules(hostAccess, target), ...listNetworks()];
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
