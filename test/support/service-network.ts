/**
 * A test network for Services. It has two nodes and an outside machine, each in its own network namespace with a helper
 * process (an `Actor`) that runs servers and clients there. Everything stops when the test ends.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import type { IpFamily } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import {
  createNodeNetworks,
  enterNetwork,
  nodeNetwork,
  type OwnedNamespaces,
  serviceRangeRoutes,
} from '@flotilla/runtime';
import type { Teardown } from './cluster.ts';
import type { Order, Place, Transport } from './network-actor.ts';

export interface Actor {
  /** Sends an order to the helper process, and returns the result that `Order` documents for it. */
  follow(order: Order): Promise<unknown>;
  /** Kills the helper process with SIGKILL, and waits until it has exited. */
  kill(): Promise<void>;
  /** Sends requests to `place` until `accept` returns true for a response, and returns that response. */
  askUntil(place: Place, accept: (answer: string) => boolean, from?: string): Promise<string>;
}

export interface ServiceNetwork {
  /** The node that runs the service proxy under test. */
  readonly node: Actor;
  readonly otherNode: Actor;
  /** A machine that is not part of the cluster. */
  readonly outside: Actor;
  /**
   * Routes the given Service ranges to the nodes, as `flotilla up` does for the cluster's ServiceCIDRs. Pass the
   * complete list on each call.
   */
  readonly routeServiceRanges: (cidrs: readonly string[]) => Promise<void>;
}

/**
 * The addresses of the node with the proxy: its IPv4 and IPv6 node addresses, and one more that a Service can use as an
 * external IP.
 */
export const nodeAddress = '10.243.0.11';
export const nodeAddress6 = 'fd00:10:243::b';
export const externalAddress = '10.243.0.50';
/**
 * The addresses of the test endpoints. `near` is on the node with the proxy, and the two `far` addresses are on the
 * other node.
 */
export const near = '10.244.0.5';
export const far = ['10.244.1.5', '10.244.1.6'] as const;
export const near6 = 'fd00:10:244::5';
export const far6 = 'fd00:10:244:1::5';
export const endpointPort = 8080;
export const podRanges = ['10.244.0.0/16', 'fd00:10:244::/56'];

/**
 * Milliseconds after which a request is retried. A request may be silently dropped if the proxy has not yet written its
 * rules.
 */
const timeoutMs = 1_000;

const actorFile = fileURLToPath(new URL('./network-actor.js', import.meta.url));

export async function openServiceNetwork(t: Teardown, namespaces: OwnedNamespaces): Promise<ServiceNetwork> {
  const nodes = [0, 1].map((i) => ({
    name: `n${i}`,
    address: `10.243.0.${11 + i}`,
    podCidr: `10.244.${i}.0/24`,
    ipv6: { nodeAddress: `fd00:10:243::${(11 + i).toString(16)}`, podCidr: `fd00:10:244:${i}::/64` },
  }));
  const ipv6 = { gateway: 'fd00:10:243::1/64', serviceCidr: 'fd00:10:96::/112' };
  const layout = { nodes, gateway: '10.243.0.1/24', serviceCidr: '10.96.0.0/12', ipv6 };
  await createNodeNetworks(namespaces, layout);
  // Assign the pod addresses directly to the nodes. This avoids a network namespace for each pod, and looks the same to
  // a client.
  const own = [
    ['node-n0', `${near}/32`, 'lo'],
    ['node-n0', `${near6}/128`, 'lo'],
    ['node-n0', `${externalAddress}/32`, 'eth0'],
    ...far.map((address) => ['node-n1', `${address}/32`, 'lo'] as const),
    ['node-n1', `${far6}/128`, 'lo'],
  ];
  const script = 'while [ $# -gt 0 ]; do ip -n "$1" address add "$2" dev "$3" || exit 1; shift 3; done';
  await namespaces.run(script, own.flat());
  const { identity } = namespaces;
  const enter = (network: string): Actor => startActor(t, enterNetwork({ identity, network }));
  const network: ServiceNetwork = {
    node: enter(nodeNetwork(identity.pid, 'n0')),
    otherNode: enter(nodeNetwork(identity.pid, 'n1')),
    outside: enter(namespaces.network),
    routeServiceRanges: serviceRangeRoutes(namespaces, layout),
  };
  const transports: readonly Transport[] = ['TCP', 'UDP'];
  for (const [actor, hosts] of [
    [network.node, [near, near6]],
    [network.otherNode, [...far, far6]],
  ] as const) {
    for (const host of hosts) {
      for (const transport of transports) {
        await actor.follow({ what: 'serve', place: { transport, host, port: endpointPort } });
      }
    }
  }
  return network;
}

export interface PodPlace {
  readonly name: string;
  readonly nodeName: string;
  readonly addresses: Readonly<Record<IpFamily, string>>;
}

/**
 * A shell script that creates a pod's network namespace and connects it to its node. Arguments: the pod's name, the
 * node's name, the pod's IPv4 address and its IPv6 address.
 */
const podScript = `set -e
ip netns add "$1"
ip -n "node-$2" -batch - <<END
link add pod$1 up type veth peer name eth0 netns $1
address add 169.254.1.1/32 dev pod$1
address add fe80::1/64 dev pod$1 nodad
route add $3/32 dev pod$1
route add $4/128 dev pod$1
END
ip -n "$1" -batch - <<END
link set eth0 up
address add $3/32 dev eth0
address add $4/128 dev eth0 nodad
route add default via 169.254.1.1 dev eth0 onlink
route add default via fe80::1 dev eth0
END`;

/**
 * Adds a pod that has its own network namespace and routes all packets through its node, as in the sandbox runtime.
 * Returns a helper process that runs in the pod.
 */
export async function addPod(
  t: Teardown,
  namespaces: OwnedNamespaces,
  { name, nodeName, addresses }: PodPlace,
): Promise<Actor> {
  await namespaces.run(podScript, [name, nodeName, addresses.IPv4, addresses.IPv6]);
  const { identity } = namespaces;
  return startActor(t, enterNetwork({ identity, network: `/proc/${identity.pid}/root/run/netns/${name}` }));
}

interface Reply {
  readonly answer?: unknown;
  readonly error?: string;
}

function startActor(t: Teardown, enter: readonly string[]): Actor {
  const child: ChildProcess = spawn('nsenter', [...enter, process.execPath, actorFile], {
    stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
  });
  const waiting = new Map<number, (reply: Reply) => void>();
  child.on('message', (reply: Reply & { readonly id: number }) => waiting.get(reply.id)?.(reply));
  child.once('exit', () => {
    for (const settle of waiting.values()) settle({ error: 'the process in the network ended' });
  });
  t.teardown(() => void child.kill('SIGKILL'));
  let lastId = 0;
  const actor: Actor = {
    follow: (order) =>
      new Promise((resolve, reject) => {
        const id = ++lastId;
        waiting.set(id, ({ answer, error }) => {
          waiting.delete(id);
          if (error === undefined) resolve(answer);
          else reject(new Error(`${order.what}: ${error}`));
        });
        child.send({ id, order });
      }),
    async kill() {
      child.kill('SIGKILL');
      await once(child, 'exit');
    },
    async askUntil(place, accept, from) {
      const order: Order = { what: 'ask', place, timeoutMs, ...(from !== undefined && { from }) };
      let answer = '';
      await until(async () => accept((answer = String(await actor.follow(order)))));
      return answer;
    },
  };
  return actor;
}
