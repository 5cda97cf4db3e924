/**
 * The network that connects test hosts. It has two segments joined by a router, which has no routes to pods. Tests can
 * inject partitions and block ports.
 */
import { once } from 'node:events';
import { type AddressInfo, createServer } from 'node:net';
import { type Duplex, pipeline } from 'node:stream';
import type { DialTarget } from '@flotilla/base';
import { createSocketFactory } from '@flotilla/linux';
import type { Commands } from './commands.ts';

/**
 * The first three bytes of the IPv4 addresses in each network segment. The router's address in each segment ends in
 * `.1`.
 */
export const segments = ['192.0.2', '198.51.100'] as const;
/** An address on the router that is outside both segments. Tests use it for servers that represent the internet. */
export const internetAddress = '203.0.113.1';

/** A function that undoes an injected fault. */
export type Heal = () => Promise<void>;

/** A host that is attached to the test network. Its bridge port has the same name as the host. */
interface Attached {
  readonly name: string;
  readonly address: string;
}

export interface Network {
  /** Runs commands on the router, which is not part of any cluster. */
  readonly outside: Commands;
  /**
   * Lets the test process open sockets in the router's network namespace, with `dial`, `listen`, `openDatagrams` and
   * `listenDatagrams`.
   */
  readonly sockets: Omit<ReturnType<typeof createSocketFactory>, 'close'>;
  /**
   * Opens a loopback port in the test process, and returns its number. Connections to it are forwarded to `target`
   * through the test network's router.
   */
  forward(target: DialTarget): Promise<number>;
  /** Drops all packets between the two groups; with `oneWay`, only those from the first to the second. */
  partition(from: readonly Attached[], to: readonly Attached[], options?: { readonly oneWay?: boolean }): Promise<Heal>;
  /** Drops all packets to a port of the host, like an external firewall in front of it. */
  blockPort(host: Attached, protocol: 'tcp' | 'udp', port: number): Promise<Heal>;
}

export async function openNetwork(outside: Commands, namespace: string): Promise<Network & { close(): void }> {
  const bridges = segments.map(
    (prefix, index) => `ip link add segment${index} up address 02:00:00:00:0${index}:01 type bridge
      ip address add ${prefix}.1/24 dev segment${index}`,
  );
  await outside.sh(`echo 1 >/proc/sys/net/ipv4/ip_forward
    ip link set lo up
    ip address add ${internetAddress}/32 dev lo
    ${bridges.join('\n')}`);
  const sockets = createSocketFactory([`--net=${namespace}`]);
  const relays: Relay[] = [];
  let faults = 0;

  /**
   * Drops the packets that match any of the nftables expressions. The rules go in two hooks, because bridged packets
   * pass through `forward` and routed packets through `output`.
   */
  const drop = async (matches: readonly string[]): Promise<Heal> => {
    const table = `table bridge fault${++faults}`;
    const rules = matches.map((match) => `${match} drop;`).join(' ');
    const chains = ['forward', 'output'].map(
      (hook) => `chain ${hook} { type filter hook ${hook} priority 0; ${rules} };`,
    );
    await outside.sh('nft "$1"', `${table} { ${chains.join(' ')} }`);
    return async () => void (await outside.sh(`nft delete ${table}`));
  };
  const between = (from: readonly Attached[], to: readonly Attached[]): string[] =>
    from.flatMap(({ name, address }) =>
      to.flatMap((target) =>
        [`iifname "${name}"`, `ip saddr ${address}`].map((source) => `${source} oifname "${target.name}"`),
      ),
    );

  return {
    outside,
    sockets,
    async forward(target) {
      const relay = await openRelay(() => sockets.dial(target));
      relays.push(relay);
      return relay.port;
    },
    partition: (from, to, { oneWay = false } = {}) =>
      drop([...between(from, to), ...(oneWay ? [] : between(to, from))]),
    blockPort: ({ name }, protocol, port) => drop([`oifname "${name}" ${protocol} dport ${port}`]),
    close() {
      for (const relay of relays) relay.close();
      sockets.close();
    },
  };
}

interface Relay {
  readonly port: number;
  close(): void;
}

/** Listens on a port of the test's loopback, and joins each connection to one that `dial` opens. */
export async function openRelay(dial: () => Promise<Duplex>): Promise<Relay> {
  const server = createServer((near) => {
    near.on('error', () => near.destroy());
    dial().then(
      (far) => pipeline(near, far, near, () => far.destroy()),
      () => near.destroy(),
    );
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { port: (server.address() as AddressInfo).port, close: () => void server.close() };
}
