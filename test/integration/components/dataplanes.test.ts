/**
 * Tests how Services behave on both dataplanes, nftables and userspace. The tests use real network namespaces and
 * sockets, with Flotilla's service proxy running on one of two nodes.
 */
import assert from 'node:assert/strict';
import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import {
  type ContainerPort,
  type Endpoint,
  type EndpointSlice,
  type Pod,
  type Service,
  type ServicePort,
  type ServiceSpec,
  encodeDockerServiceOptions,
} from '@flotilla/api';
import { tryClusterNamespaces } from '@flotilla/runtime';
import {
  type Actor,
  type ServiceNetwork,
  endpointPort,
  externalAddress,
  far,
  far6,
  near,
  near6,
  nodeAddress,
  nodeAddress6,
  openServiceNetwork,
  podRanges,
} from '../../support/service-network.ts';
import { missingTools } from '../../support/tools.ts';

const namespace = 'default';
const nodeOf = (address: string): string => (address === near || address === near6 ? 'n0' : 'n1');

interface Made {
  readonly name: string;
  readonly annotations?: Readonly<Record<string, string>>;
  readonly spec: ServiceSpec;
  readonly endpoints: readonly (string | Endpoint)[];
  /** The ports of the EndpointSlice. Default: each port of the Service, mapped to `endpointPort`. */
  readonly ports?: EndpointSlice['ports'];
}

const ready = { ready: true, serving: true, terminating: false };

function endpointOf(one: string | Endpoint): Endpoint {
  return typeof one === 'string' ? { addresses: [one], conditions: ready, nodeName: nodeOf(one) } : one;
}

async function make(actor: Actor, { name, annotations, spec, endpoints, ports }: Made): Promise<void> {
  const service: Service = { apiVersion: 'v1', kind: 'Service', metadata: { name, namespace, annotations }, spec };
  const family = spec.ipFamilies?.[0] ?? 'IPv4';
  const slice: EndpointSlice = {
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata: { name, namespace, labels: { 'kubernetes.io/service-name': name } },
    addressType: family,
    ports:
      ports ?? (spec.ports ?? []).map(({ name: own = '', protocol }) => ({ name: own, protocol, port: endpointPort })),
    endpoints: endpoints.map(endpointOf),
  };
  await actor.follow({ what: 'apply', objects: { services: [service], slices: [slice] } });
}

function podWith(name: string, ports: readonly ContainerPort[]): Pod {
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, namespace },
    spec: { nodeName: 'n0', containers: [{ name: 'main', image: 'none', ports }] },
    status: { phase: 'Running', podIP: near, podIPs: [{ ip: near }, { ip: near6 }] },
  };
}

const tcp = (more: Partial<ServicePort> = {}): ServicePort => ({ port: 80, protocol: 'TCP', ...more });
const place = (host: string, port = 80) => ({ transport: 'TCP', host, port }) as const;
const isFrom =
  (...addresses: readonly string[]) =>
  (answer: string): boolean =>
    addresses.includes(answer.split(' ')[0] ?? '');
const isRefused = (answer: string): boolean => answer === 'ECONNREFUSED' || answer === 'ECONNRESET';

/** Sends requests to a Service address until each of the given endpoints has responded. */
async function reachesAll(actor: Actor, host: string, addresses: readonly string[], port = 80): Promise<void> {
  for (const address of addresses) await actor.askUntil(place(host, port), isFrom(address));
}

/** Sends eight requests to a Service address, and returns the address of the endpoint that served each request. */
async function answersOf(actor: Actor, host: string, port = 80): Promise<readonly string[]> {
  const answers = [];
  for (let i = 0; i < 8; i++)
    answers.push((await actor.askUntil(place(host, port), isFrom(near, ...far))).split(' ')[0] ?? '');
  return answers;
}

/** Returns the value for tap's `skip` option: the reason why this machine cannot test SCTP, or false. */
function missingSctp(): string | false {
  const isTracked = existsSync('/proc/sys/net/netfilter/nf_conntrack_sctp_timeout_closed');
  return isTracked ? missingTools('python3') : 'the kernel does not track connections of SCTP';
}

type Rule = (t: Test, network: ServiceNetwork) => Promise<void>;

function rulesFor(mode: 'nftables' | 'userspace'): Readonly<Record<string, Rule>> {
  return {
    async "a Service's cluster IP reaches every endpoint, on the local node and on other nodes"(_, { node }) {
      await make(node, { name: 'web', spec: { clusterIP: '10.96.1.1', ports: [tcp()] }, endpoints: [near, ...far] });
      await reachesAll(node, '10.96.1.1', [near, ...far]);
    },
    async "a Service's IPv6 cluster IP reaches its IPv6 endpoints"(_, { node }) {
      const spec = { clusterIP: 'fd00:10:96::7', ipFamilies: ['IPv6'], ports: [tcp()] };
      await make(node, { name: 'web6', spec, endpoints: [near6, far6] });
      await reachesAll(node, 'fd00:10:96::7', [near6, far6]);
    },
    async "a Service's node ports and external IPs serve clients outside the cluster, over IPv4 and IPv6"(
      _,
      { node, outside },
    ) {
      const ports = [tcp({ nodePort: 30_080 })];
      const spec = { type: 'NodePort', clusterIP: '10.96.1.2', externalIPs: [externalAddress], ports };
      await make(node, { name: 'np', spec, endpoints: [near, far[0]] });
      await reachesAll(outside, nodeAddress, [near, far[0]], 30_080);
      await reachesAll(outside, externalAddress, [near, far[0]]);
      const spec6 = {
        type: 'NodePort',
        clusterIP: 'fd00:10:96::8',
        ipFamilies: ['IPv6'],
        ports: [tcp({ nodePort: 30_086 })],
      };
      await make(node, { name: 'np6', spec: spec6, endpoints: [near6, far6] });
      await reachesAll(outside, nodeAddress6, [near6, far6], 30_086);
    },
    async 'all ports of a LoadBalancer Service accept only the clients in its loadBalancerSourceRanges'(
      _,
      { node, outside },
    ) {
      const ports = [tcp({ name: 'a', port: 8101 }), tcp({ name: 'b', port: 8102 })];
      const spec = { type: 'LoadBalancer', allocateLoadBalancerNodePorts: false, clusterIP: '10.96.1.60', ports };
      const status = { loadBalancer: { ingress: [{ ip: externalAddress, ipMode: 'VIP' }] } };
      await make(node, { name: 'ranged', spec, endpoints: [near] });
      for (const [range, isAdmitted] of [
        ['10.243.0.1/32', true],
        ['10.243.0.2/32', false],
        ['10.243.0.0/24', true],
      ] as const) {
        const ranged = { ...spec, loadBalancerSourceRanges: ['192.0.2.0/24', range] };
        const service = {
          apiVersion: 'v1',
          kind: 'Service',
          metadata: { name: 'ranged', namespace },
          spec: ranged,
          status,
        };
        await node.follow({ what: 'apply', objects: { services: [service] } });
        for (const { port } of ports)
          await outside.askUntil(place(externalAddress, port), (answer) => isFrom(near)(answer) === isAdmitted);
      }
    },
    async 'a Service with ClientIP session affinity sends a client to the same endpoint every time'(t, { node }) {
      const spec = { clusterIP: '10.96.1.3', sessionAffinity: 'ClientIP', ports: [tcp()] };
      await make(node, { name: 'affine', spec, endpoints: [near, ...far] });
      t.equal(new Set(await answersOf(node, '10.96.1.3')).size, 1);
    },
    async 'session affinity applies to in-cluster clients of a Service with externalTrafficPolicy: Local'(t, { node }) {
      const local = { type: 'NodePort', externalTrafficPolicy: 'Local', ports: [tcp({ nodePort: 30_083 })] };
      const spec = { ...local, clusterIP: '10.96.1.17', sessionAffinity: 'ClientIP' };
      await make(node, { name: 'affine-edge', spec, endpoints: [near, ...far] });
      t.equal(new Set(await answersOf(node, nodeAddress, 30_083)).size, 1);
    },
    async 'a Service with internalTrafficPolicy: Local uses only local endpoints, and refuses connections if there are none'(
      t,
      { node },
    ) {
      const local = { internalTrafficPolicy: 'Local', ports: [tcp()] };
      await make(node, { name: 'local', spec: { ...local, clusterIP: '10.96.1.4' }, endpoints: [near, ...far] });
      t.same(new Set(await answersOf(node, '10.96.1.4')), new Set([near]));
      await make(node, { name: 'away', spec: { ...local, clusterIP: '10.96.1.5' }, endpoints: far });
      await node.askUntil(place('10.96.1.5'), isRefused);
    },
    async 'a Service with externalTrafficPolicy: Local uses only local endpoints, and its health check port reports if any exist'(
      t,
      { node, outside },
    ) {
      const common = { type: 'LoadBalancer', externalTrafficPolicy: 'Local' };
      const spec = {
        ...common,
        clusterIP: '10.96.1.6',
        healthCheckNodePort: 31_001,
        ports: [tcp({ nodePort: 30_081 })],
      };
      await make(node, { name: 'edge', spec, endpoints: [near, ...far] });
      const answer = await outside.askUntil(place(nodeAddress, 30_081), isFrom(near));
      t.same(new Set(await answersOf(outside, nodeAddress, 30_081)), new Set([near]));
      if (mode === 'nftables') t.equal(answer, `${near} 10.243.0.1`, 'the endpoint sees the client');
      const other = {
        ...common,
        clusterIP: '10.96.1.7',
        healthCheckNodePort: 31_002,
        ports: [tcp({ nodePort: 30_082 })],
      };
      await make(node, { name: 'elsewhere', spec: other, endpoints: far });
      // `externalTrafficPolicy: Local` does not apply to clients inside the cluster, so they still reach the endpoints
      // on other nodes.
      await reachesAll(node, nodeAddress, far, 30_082);
      for (const [port, status] of [
        [31_001, '200'],
        [31_002, '503'],
      ] as const) {
        const request = { what: 'health', host: nodeAddress, port } as const;
        await until(async () => String(await outside.follow(request)) === status);
      }
    },
    async 'a Service uses terminating endpoints that still serve only when it has no ready endpoint'(t, { node }) {
      const spec = { clusterIP: '10.96.1.8', ports: [tcp()] };
      const ending = (address: string, serving: boolean): Endpoint => ({
        addresses: [address],
        nodeName: nodeOf(address),
        conditions: { ready: false, serving, terminating: true },
      });
      await make(node, { name: 'ending', spec, endpoints: [ending(near, true), far[0]] });
      await node.askUntil(place('10.96.1.8'), isFrom(far[0]));
      t.same(new Set(await answersOf(node, '10.96.1.8')), new Set([far[0]]));
      await make(node, { name: 'ending', spec, endpoints: [ending(near, true), ending(far[0], false)] });
      await node.askUntil(place('10.96.1.8'), isFrom(near));
      await make(node, { name: 'ending', spec, endpoints: [ending(near, false)] });
      await node.askUntil(place('10.96.1.8'), isRefused);
    },
    async 'the proxy retries a connection that an endpoint refuses, and refuses the connection if all endpoints do'(
      t,
      { node },
    ) {
      const spec = { clusterIP: '10.96.1.20', ports: [tcp()] };
      const ports = [{ name: '', protocol: 'TCP', port: 9092 }];
      await node.follow({ what: 'serve', place: place(near, 9092) });
      await make(node, { name: 'half-dead', spec, endpoints: [near, far[0]], ports });
      await node.askUntil(place(spec.clusterIP), isFrom(near));
      const order = { what: 'ask', place: place(spec.clusterIP), timeoutMs: 60_000 } as const;
      const askOften = (count: number) => Promise.all(Array.from({ length: count }, () => node.follow(order)));
      // One of the two endpoints refuses connections. If the proxy never retried, about 250 of the 500 connections
      // would be refused, and with one retry about 125. The limit of 185 is six standard deviations away from both.
      const refused = (await askOften(500)).map(String).filter(isRefused);
      t.ok(refused.length < 185, `${refused.length} of 500 are refused`);
      await make(node, { name: 'dead', spec: { ...spec, clusterIP: '10.96.1.21' }, endpoints: far, ports });
      await make(node, { name: 'after-dead', spec: { ...spec, clusterIP: '10.96.1.22' }, endpoints: [near] });
      await node.askUntil(place('10.96.1.22'), isFrom(near));
      t.ok(isRefused(String(await node.follow({ ...order, place: place('10.96.1.21') }))));
    },
    async 'a new connection from the source port of a reset connection is not routed to the old endpoint'(
      t,
      { node, otherNode },
    ) {
      const spec = { clusterIP: '10.96.1.23', ports: [tcp()] };
      const ports = [{ name: '', protocol: 'TCP', port: 9093 }];
      const order = {
        what: 'ask',
        place: { ...place(spec.clusterIP), clientPort: 5_355 },
        timeoutMs: 60_000,
      } as const;
      await otherNode.follow({ what: 'reset', place: place(far[0], 9093) });
      await make(node, { name: 'resetting', spec, endpoints: [far[0]], ports });
      await node.askUntil(place(spec.clusterIP), (answer) => answer === 'ECONNRESET');
      await node.follow(order);
      await make(node, { name: 'resetting', spec, endpoints: [far[1]] });
      await node.askUntil(place(spec.clusterIP), isFrom(far[1]));
      // Really sleep until the kernel's record of the old connection expires. The kernel's clock cannot be advanced,
      // and polling would refresh the record.
      if (mode === 'nftables') await sleep(1_100);
      t.ok(isFrom(far[1])(String(await node.follow(order))));
    },
    async "the proxy matches a Service's ports to the EndpointSlice's ports by name"(_, { node }) {
      const ports = [tcp({ name: 'http' }), tcp({ name: '80-8080', port: 81 })];
      await node.follow({ what: 'serve', place: place(near, 9090) });
      await make(node, {
        name: 'named',
        spec: { clusterIP: '10.96.1.9', ports },
        endpoints: [near],
        ports: [
          { name: '80-8080', protocol: 'TCP', port: 9090 },
          // No program listens at this port.
          { name: 'http', protocol: 'TCP', port: 9091 },
        ],
      });
      await node.askUntil(place('10.96.1.9', 81), isFrom(near));
      await node.askUntil(place('10.96.1.9', 80), isRefused);
    },
    async "UDP datagrams reach each of a Service's endpoints, and the replies reach the client"(_, { node }) {
      const ports = [{ port: 53, protocol: 'UDP' }];
      await make(node, { name: 'udp', spec: { clusterIP: '10.96.1.10', ports }, endpoints: [near, ...far] });
      for (const address of [near, ...far]) {
        await node.askUntil({ transport: 'UDP', host: '10.96.1.10', port: 53 }, isFrom(address));
      }
    },
    async 'a UDP client with a fixed source port is moved to another endpoint when its endpoint is removed'(
      _,
      { node },
    ) {
      const spec = { clusterIP: '10.96.1.13', ports: [{ port: 53, protocol: 'UDP' }] };
      const service = { transport: 'UDP', host: spec.clusterIP, port: 53 } as const;
      for (const address of far) {
        await make(node, { name: 'moving', spec, endpoints: [address] });
        await node.askUntil(service, isFrom(address));
        await node.askUntil({ ...service, clientPort: 5_353 }, isFrom(address));
      }
    },
    async 'a UDP client that started sending before the Service existed reaches the Service once it is created'(
      _,
      { node, outside },
    ) {
      const early = { transport: 'UDP', host: externalAddress, port: 54, clientPort: 5_354 } as const;
      await outside.askUntil(early, isRefused);
      const spec = { clusterIP: '10.96.1.18', externalIPs: [externalAddress], ports: [{ port: 54, protocol: 'UDP' }] };
      await make(node, { name: 'late', spec, endpoints: [far[0]] });
      await outside.askUntil(early, isFrom(far[0]));
    },
    async 'an all-ports cluster IP follows its healthy endpoints, and no other Service can take over one of its ports'(
      t,
      { node },
    ) {
      const annotations = encodeDockerServiceOptions({ allPorts: true });
      const spec = { clusterIP: '10.96.1.30', ports: [tcp({ port: 1 })] };
      const write = (...endpoints: Made['endpoints']) => make(node, { name: 'all', annotations, spec, endpoints });
      const service = place(spec.clusterIP, endpointPort);
      await write(near, far[0]);
      if (mode === 'userspace') return void (await node.askUntil(service, isRefused));
      await reachesAll(node, spec.clusterIP, [near, far[0]], endpointPort);
      const thief = { clusterIP: '10.96.1.31', externalIPs: [spec.clusterIP], ports: [tcp({ port: endpointPort })] };
      await make(node, { name: 'thief', spec: thief, endpoints: [near] });
      const unhealthy = { ...endpointOf(far[0]), conditions: { ...ready, serving: false } };
      await write(unhealthy, far[1]);
      await node.askUntil(service, isFrom(far[1]));
      t.same(new Set(await answersOf(node, spec.clusterIP, endpointPort)), new Set([far[1]]));
      const flow = { ...service, transport: 'UDP', clientPort: 5_356 } as const;
      await node.askUntil(flow, isFrom(far[1]));
      await write(unhealthy);
      await node.askUntil(flow, isFrom(far[0]));
      await write();
      await node.askUntil(service, isRefused);
    },
    async 'a hostPort on 127.0.0.1 is reachable on the node, and a load balancer IP of 127.0.0.1 takes no port from a host program'(
      t,
      { node },
    ) {
      await node.follow({ what: 'serve', place: place('127.0.0.1', 8084) });
      const service: Service = {
        apiVersion: 'v1',
        kind: 'Service',
        metadata: { name: 'squatter', namespace },
        spec: { type: 'LoadBalancer', clusterIP: '10.96.1.32', ports: [tcp({ port: 8084 })] },
        status: { loadBalancer: { ingress: [{ ip: '127.0.0.1' }] } },
      };
      await make(node, { name: 'squatter', spec: service.spec, endpoints: [near] });
      const pod = podWith('private', [{ containerPort: endpointPort, hostPort: 8083, hostIP: '127.0.0.1' }]);
      await node.follow({ what: 'apply', objects: { services: [service], pods: [pod] } });
      await node.askUntil(place('127.0.0.1', 8083), isFrom(near));
      await node.askUntil(place(nodeAddress, 8083), isRefused);
      t.match(await node.askUntil(place('127.0.0.1', 8084), isFrom(near, '127.0.0.1')), /^127\.0\.0\.1 /);
    },
    async 'a Service cannot take over a port on which a host program listens, and a PortInUse Event reports the conflict'(
      t,
      { node, outside },
    ) {
      const programs = [
        place(externalAddress, 2222),
        place('0.0.0.0', 2223),
        place('::', 2224),
        { transport: 'UDP', host: externalAddress, port: 2225 },
      ] as const;
      for (const program of [...programs, place(nodeAddress, 30_022), place('127.0.0.1', 2226)])
        await node.follow({ what: 'serve', place: program });
      const ports = [...programs, place(externalAddress, 2226)].map(({ transport, port }) => ({
        name: `p${port}`,
        protocol: transport,
        port,
        ...(port === 2222 && { nodePort: 30_022 }),
      }));
      const spec = { type: 'NodePort', clusterIP: '10.96.1.40', externalIPs: [externalAddress], ports };
      await make(node, { name: 'greedy', spec, endpoints: [far[0]] });
      // The Service receives the traffic for port 2226 of its external IP, because the program on the host listens on
      // that port only at another address.
      await outside.askUntil(place(externalAddress, 2226), isFrom(far[0]));
      for (const program of [...programs, place(nodeAddress, 30_022)]) {
        const host = program.port === 30_022 ? nodeAddress : externalAddress;
        const answer = await outside.askUntil({ ...program, host }, isFrom(program.host, far[0]));
        t.equal(answer.split(' ')[0], program.host, `${program.transport} ${program.port}`);
      }
      await until(async () => (await node.follow({ what: 'events' })) as string[], { includes: 'PortInUse' });
      if (mode === 'userspace') return;
      // A host program that starts listening after the Service exists still gets the traffic for its port.
      await node.follow({ what: 'serve', place: place(externalAddress, 2226) });
      await outside.askUntil(place(externalAddress, 2226), isFrom(externalAddress));
    },
    async "a Service's external IP cannot intercept the traffic for a pod IP or a cluster IP"(t, { node }) {
      await make(node, { name: 'victim', spec: { clusterIP: '10.96.1.41', ports: [tcp()] }, endpoints: [far[1]] });
      const spec = {
        clusterIP: '10.96.1.42',
        externalIPs: [far[1], '10.96.1.41'],
        ports: [tcp({ port: endpointPort })],
      };
      await make(node, { name: 'interceptor', spec, endpoints: [near] });
      await node.askUntil(place(spec.clusterIP, endpointPort), isFrom(near));
      t.ok(isFrom(far[1])(await node.askUntil(place(far[1], endpointPort), isFrom(near, ...far))));
      t.ok(isRefused(await node.askUntil(place('10.96.1.41', endpointPort), (answer) => answer !== 'silence')));
      await until(async () => (await node.follow({ what: 'events' })) as string[], { includes: 'ExternalIPNotServed' });
    },
    async 'a UDP datagram with source port 0 does not break the Service that it is sent to'(t, { node }) {
      const missing = missingTools('python3');
      if (missing) return t.plan(0, `SKIP ${missing}`);
      const spec = { clusterIP: '10.96.1.19', ports: [{ port: 53, protocol: 'UDP' }] };
      await make(node, { name: 'zero', spec, endpoints: [near] });
      const service = { transport: 'UDP', host: spec.clusterIP, port: 53 } as const;
      await node.askUntil(service, isFrom(near));
      const send = `socket(AF_INET, SOCK_RAW, 17).sendto(bytes([0, 0, 0, 53, 0, 9, 0, 0, 1]), ('${service.host}', 0))`;
      await node.follow({ what: 'run', command: ['python3', '-c', `from socket import *; ${send}`] });
      await node.askUntil(service, isFrom(near));
    },
    async 'an invalid endpoint port or hostIP does not break other Services'(_, { node }) {
      const ports = [{ containerPort: 80, hostPort: 8082, hostIP: 'x }\nflush ruleset\n#' }];
      await node.follow({ what: 'apply', objects: { pods: [podWith('hostile', ports)] } });
      const spec = { clusterIP: '10.96.1.14', ports: [tcp()] };
      await make(node, { name: 'odd', spec, endpoints: [near], ports: [{ name: '', protocol: 'TCP', port: 70_000 }] });
      await make(node, { name: 'next', spec: { ...spec, clusterIP: '10.96.1.15' }, endpoints: [near] });
      await node.askUntil(place('10.96.1.15'), isFrom(near));
    },
    async 'two different spellings of one IPv6 external IP do not break other Services'(_, { node }) {
      const spec = { ipFamilies: ['IPv6'], ports: [tcp()] };
      const externalIPs = ['fd00:10:96::99', 'fd00:10:96::099'];
      for (const [i, address] of externalIPs.entries()) {
        const own = { ...spec, clusterIP: `fd00:10:96::2${i}`, externalIPs: [address] };
        await make(node, { name: `spelled-${i}`, spec: own, endpoints: [near6, far6].slice(i) });
      }
      await make(node, { name: 'next6', spec: { ...spec, clusterIP: 'fd00:10:96::22' }, endpoints: [near6] });
      await node.askUntil(place('fd00:10:96::22'), isFrom(near6));
    },
    async 'the nftables dataplane serves an SCTP Service, and the userspace dataplane emits a ProtocolNotServed Event'(
      t,
      { node, otherNode },
    ) {
      const ports = [{ port: 9, protocol: 'SCTP' }];
      await make(node, { name: 'sctp', spec: { clusterIP: '10.96.1.11', ports }, endpoints: [far[0]] });
      if (mode === 'userspace') {
        while (!((await node.follow({ what: 'events' })) as string[]).includes('ProtocolNotServed')) {
          await new Promise((resolve) => setTimeout(resolve, 20));
        }
        return;
      }
      const listing = { what: 'run', command: ['nft', 'list', 'map', 'ip', 'flotilla-services', 'endpoints'] } as const;
      const rule = /10\.96\.1\.11 \. (?:sctp|132) \. 9 \. \w+ : 10\.244\.1\.5 \. 8080/u;
      await until(async () => rule.test(String(await node.follow(listing))));
      await t.test(
        "SCTP packets reach a Service's endpoint, and the replies reach the client",
        { skip: missingSctp() },
        async () => {
          await otherNode.follow({ what: 'serve', place: { transport: 'SCTP', host: far[0], port: endpointPort } });
          await node.askUntil({ transport: 'SCTP', host: '10.96.1.11', port: 9 }, isFrom(far[0]));
        },
      );
    },
    async 'a hostPort forwards connections from outside the node to its pod, over IPv4 and IPv6'(_, { node, outside }) {
      const ports = [{ containerPort: endpointPort, hostPort: 8081, protocol: 'TCP' }];
      await node.follow({ what: 'apply', objects: { pods: [podWith('host', ports)] } });
      await outside.askUntil(place(nodeAddress, 8081), isFrom(near));
      await outside.askUntil(place(nodeAddress6, 8081), isFrom(near6));
    },
    async 'the proxy serves Services in additional Service CIDRs, and a CIDR that overlaps the pod range breaks nothing'(
      _,
      network,
    ) {
      const { node, routeServiceRanges } = network;
      await make(node, { name: 'further', spec: { clusterIP: '10.200.0.7', ports: [tcp()] }, endpoints: [far[0]] });
      const spec6 = { clusterIP: 'fd00:10:200::7', ipFamilies: ['IPv6'], ports: [tcp()] };
      await make(node, { name: 'further6', spec: spec6, endpoints: [far6] });
      await routeServiceRanges(['10.96.0.0/12', '10.200.0.0/24', 'fd00:10:200::/112', '10.244.1.0/28']);
      await node.askUntil(place('10.200.0.7'), isFrom(far[0]));
      await node.askUntil(place('fd00:10:200::7'), isFrom(far6));
      await node.askUntil(place('10.200.0.8'), isRefused);
      await routeServiceRanges(['10.96.0.0/12']);
      await node.askUntil(place('10.200.0.8'), (answer) => !isRefused(answer));
    },
    async 'connections to the cluster IP of a deleted Service are refused'(_, { node }) {
      const spec = { clusterIP: '10.96.1.12', ports: [tcp()] };
      await make(node, { name: 'gone', spec, endpoints: [near] });
      await node.askUntil(place('10.96.1.12'), isFrom(near));
      await node.follow({ what: 'remove', service: 'gone' });
      await node.askUntil(place('10.96.1.12'), isRefused);
    },
  };
}

// The two dataplanes can be tested in parallel, because each has its own network namespaces.
t.jobs = 2;
for (const mode of ['nftables', 'userspace'] as const) {
  const trial = await tryClusterNamespaces();
  const skip = trial.works ? false : `${trial.reason}; ${trial.remedy}`;
  t.test(`the service proxy implements Services with the ${mode} dataplane`, { skip }, async (t) => {
    assert(trial.works);
    t.teardown(() => trial.namespaces.close());
    const network = await openServiceNetwork(t, trial.namespaces);
    const nodePortAddresses = [nodeAddress, nodeAddress6];
    await network.node.follow({
      what: 'proxy',
      options: { nodeName: 'n0', mode, nodePortAddresses, clusterRanges: podRanges },
    });
    for (const [name, rule] of Object.entries(rulesFor(mode))) await t.test(name, (t) => rule(t, network));
    if (mode === 'userspace') return;
    await t.test(
      'Services keep working after the nftables proxy is killed, because its rules stay in the kernel',
      async (t) => {
        const spec = { type: 'NodePort', clusterIP: '10.96.1.16', ports: [tcp({ nodePort: 30_090 })] };
        await make(network.node, { name: 'lasting', spec, endpoints: far });
        await reachesAll(network.outside, nodeAddress, far, 30_090);
        await network.node.kill();
        t.equal((await answersOf(network.outside, nodeAddress, 30_090)).length, 8);
      },
    );
  });
}
