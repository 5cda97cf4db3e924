/**
 * Benchmarks the nftables Service dataplane. It compares request/response exchanges through a cluster IP with exchanges
 * sent directly to the endpoint, in alternating rounds. It also compares the rate of new connections with 10,000
 * Services and with 10, and measures how long the rules for 10,000 Services take to become effective. The client is a
 * pod, and the endpoint is on another node.
 */
import { tryClusterNamespaces } from '@flotilla/runtime';
import { OperatingError } from '@flotilla/base';
import type { Teardown } from '#support/cluster.js';
import { withScope } from '#support/scope.js';
import {
  type Actor,
  addPod,
  endpointPort,
  far,
  nodeAddress,
  openServiceNetwork,
  podRanges,
} from '#support/service-network.js';
import type { Benchmark, Goal, Row } from './benchmark.ts';
import { kubeProxy } from './kube-proxy.ts';
import { Samples } from './samples.ts';

const serviceCount = 10_000;
const fewServices = 10;
const port = 9000;
const clusterIP = '10.96.0.7';
/**
 * The duration of one measurement round. The speed of a shared machine varies within a second, so rounds are kept short
 * to expose both compared setups to the same variation.
 */
const roundMs = 20;
const roundsPerRun = 81;

const goals = {
  inForce: { of: 'median', is: 'at most', bound: 2_000 },
  changed: { of: 'median', is: 'at most', bound: 100 },
  rate: { of: 'ratio', is: 'at least', bound: 0.97 },
  latency: { of: 'ratio', is: 'at most', bound: 1 / 0.97 },
} as const satisfies Record<string, Goal>;

const options = {
  nodeName: 'n0',
  mode: 'nftables',
  nodePortAddresses: [nodeAddress],
  clusterRanges: podRanges,
} as const;

export const benchmark: Benchmark = {
  runs: 7,
  run: ({ runs, say, scale = 1 }) =>
    withScope(async (scope) => {
      const samples = new Samples();
      const count = Math.max(runs + 1, Math.round(serviceCount * scale));
      const rounds = Math.ceil(roundsPerRun * Math.min(1, scale));
      const [large, small] = [await openNode(scope, count), await openNode(scope, fewServices)];
      const { node } = large;
      await small.node.follow({ what: 'proxy', options });
      for (let run = 0; run < runs; run++) {
        const tookMs = Number(await node.follow({ what: 'proxy', options }));
        samples.add(
          {
            name: `${count} services in force after`,
            side: 'flotilla',
            unit: 'ms',
            goal: goals.inForce,
            published: kubeProxy.inForce,
          },
          tookMs,
        );
        say(`${count} services in force after ${Math.round(tookMs)} ms`);
      }
      for (let run = 0; run < runs; run++) {
        const row = {
          name: 'a changed slice in force after',
          side: 'flotilla',
          unit: 'ms',
          goal: goals.changed,
          published: kubeProxy.changed,
        } as const;
        samples.add(row, await moveEndpoint(node, run + 1));
      }
      for (const comparison of comparisons({ pod: large.pod, small: small.pod, count })) {
        const { row, peer, goal, published } = comparison;
        // Run unmeasured warm-up rounds first, because neither the client nor the server process has handled this type
        // of load yet.
        await inRounds(comparison, rounds);
        for (let run = 0; run < runs; run++) {
          const { ours, theirs } = await inRounds(comparison, rounds);
          samples.add({ ...row, side: 'flotilla', goal, published }, ours);
          samples.add({ ...row, side: peer }, theirs);
        }
        say(`${row.name}: ${runs * rounds} rounds`);
      }
      return samples.rows();
    }),
};

interface Comparison {
  readonly row: Pick<Row, 'name' | 'unit'>;
  readonly peer: Row['side'];
  readonly goal: Goal;
  readonly published: string;
  /** Runs one measurement round for one of the two compared setups, and returns the measured value. */
  round(side: keyof Pair): Promise<number>;
}

interface Clients {
  /** A client pod on the node that has `count` Services. */
  readonly pod: Actor;
  /** A client pod on the node that has only a few Services, for comparison. */
  readonly small: Actor;
  readonly count: number;
}

function comparisons({ pod, small, count }: Clients): readonly Comparison[] {
  const exchange = (side: keyof Pair, clients: number) => {
    const place = { host: side === 'ours' ? clusterIP : far[0], port };
    return pod.follow({ what: 'exchange', place, clients, lastsMs: roundMs }) as Promise<Exchanged>;
  };
  const direct = { peer: 'direct', published: kubeProxy.exchanges } as const;
  // Use new connections to measure the effect of the number of Services, because only the first packet of a connection
  // is matched against the Service rules.
  const connect = { what: 'connect', place: { host: clusterIP, port }, clients: 16, lastsMs: roundMs } as const;
  return [
    // This comparison must run first, while V8 is equally warmed up in both client pods. The later comparisons use only
    // one of the pods.
    {
      row: { name: `new connections among ${count} services`, unit: '/s' },
      peer: '10 services',
      goal: goals.rate,
      published: kubeProxy.connections,
      round: async (side) => Number(await (side === 'ours' ? pod : small).follow(connect)),
    },
    {
      ...direct,
      row: { name: 'throughput: exchanges by 16 clients', unit: '/s' },
      goal: goals.rate,
      round: async (side) => (await exchange(side, 16)).perSecond,
    },
    {
      ...direct,
      row: { name: 'latency: an exchange by one client', unit: 'µs' },
      goal: goals.latency,
      round: async (side) => 1_000 * (await exchange(side, 1)).medianMs,
    },
  ];
}

type Pair = Record<'ours' | 'theirs', number>;

/**
 * Measures both setups `rounds` times, in the order A B B A so that neither always goes first.
 * @returns the pair of measurements that has the median ratio
 */
async function inRounds({ round }: Comparison, rounds: number): Promise<Pair> {
  const pairs: Pair[] = [];
  for (let i = 0; i < rounds; i++) {
    const pair = { ours: 0, theirs: 0 };
    const sides = i % 2 === 0 ? (['ours', 'theirs'] as const) : (['theirs', 'ours'] as const);
    for (const side of sides) pair[side] = await round(side);
    pairs.push(pair);
  }
  pairs.sort((a, b) => a.ours / a.theirs - b.ours / b.theirs);
  return pairs[Math.floor(rounds / 2)] ?? { ours: NaN, theirs: NaN };
}

/**
 * Sets up an isolated test network with `count` Services, whose endpoint is an echo server.
 * @returns the node on which to run the proxy, and a client pod on that node
 */
async function openNode(scope: Teardown, count: number): Promise<Record<'node' | 'pod', Actor>> {
  const trial = await tryClusterNamespaces();
  if (!trial.works) throw new OperatingError('BENCH_PLATFORM', `${trial.reason}; ${trial.remedy}`);
  scope.teardown(() => trial.namespaces.close());
  const { node, otherNode } = await openServiceNetwork(scope, trial.namespaces);
  await otherNode.follow({ what: 'echo', place: { host: far[0], port } });
  await node.follow({ what: 'apply', objects: objectsOf(count) });
  const addresses = { IPv4: '10.244.0.2', IPv6: 'fd00:10:244::2' };
  return { node, pod: await addPod(scope, trial.namespaces, { name: 'client', nodeName: 'n0', addresses }) };
}

/**
 * Changes the EndpointSlice of the Service at `index` to point to a different port.
 * @returns the milliseconds until the new endpoint responds through the Service's cluster IP
 */
async function moveEndpoint(node: Actor, index: number): Promise<number> {
  const { services, slices } = objectsOf(index + 1);
  const place = { transport: 'TCP', host: services[index]?.spec.clusterIP ?? '', port } as const;
  const moved = slices
    .slice(index)
    .map((slice) => ({ ...slice, ports: [{ name: '', port: endpointPort, protocol: 'TCP' }] }));
  const startMs = performance.now();
  await node.follow({ what: 'apply', objects: { slices: moved } });
  while ((await node.follow({ what: 'ask', place, timeoutMs: 5 })) === 'silence');
  return performance.now() - startMs;
}

interface Exchanged {
  readonly perSecond: number;
  readonly medianMs: number;
}

/**
 * Builds `count` Services and their EndpointSlices. The first Service is the one that the benchmark sends traffic to.
 */
function objectsOf(count: number) {
  const names = Array.from({ length: count }, (_, i) => ({ name: `s${i}`, namespace: 'default' }));
  return {
    services: names.map((metadata, i) => ({
      apiVersion: 'v1',
      kind: 'Service',
      metadata,
      spec: {
        clusterIP: i === 0 ? clusterIP : `10.97.${Math.floor(i / 250)}.${1 + (i % 250)}`,
        ports: [{ port, protocol: 'TCP' }],
      },
    })),
    slices: names.map((metadata) => ({
      apiVersion: 'discovery.k8s.io/v1',
      kind: 'EndpointSlice',
      metadata: { ...metadata, labels: { 'kubernetes.io/service-name': metadata.name } },
      addressType: 'IPv4',
      ports: [{ name: '', port, protocol: 'TCP' }],
      endpoints: [{ addresses: [far[0]], nodeName: 'n1' }],
    })),
  };
}
