/**
 * A helper process for Service tests that runs in the network namespace of one node. It runs the node's service proxy,
 * and plays both the pods behind a Service and their clients. The test process controls it by sending one IPC message
 * for each `Order`.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { type RemoteInfo, createSocket } from 'node:dgram';
import { once } from 'node:events';
import { type Socket, connect, createServer, isIPv6 } from 'node:net';
import { text } from 'node:stream/consumers';
import { promisify } from 'node:util';
import {
  type EndpointSlice,
  type KubeObject,
  type Namespace,
  type NetworkPolicy,
  type Node,
  type Pod,
  type Service,
  endpointSlices,
  events,
  namespaces,
  networkPolicies,
  nodes,
  pods,
  services,
} from '@flotilla/api';
import { type ResourceType, createMemoryServer } from '@flotilla/api-client';
import { type Logger, errorCodeOf, silentLogger } from '@flotilla/base';
import { type Proxy, type ProxyOptions, startProxy } from '@flotilla/proxy';
import { sctpClient, sctpServer } from './sctp.ts';

export type Transport = 'TCP' | 'UDP' | 'SCTP';

export interface Place {
  readonly transport: Transport;
  readonly host: string;
  readonly port: number;
  /** The source port of a UDP or TCP client. Default: a new ephemeral port for each request. */
  readonly clientPort?: number;
}

export interface Objects {
  readonly services?: readonly Service[];
  readonly slices?: readonly EndpointSlice[];
  readonly pods?: readonly Pod[];
  readonly nodes?: readonly Node[];
  readonly namespaces?: readonly Namespace[];
}

export type Order =
  | { readonly what: 'proxy'; readonly options: Omit<ProxyOptions, 'client' | 'logger'> }
  /** Closes the proxy. */
  | { readonly what: 'stop' }
  /** Replaces all pods and network policies. */
  | { readonly what: 'replace'; readonly pods: readonly Pod[]; readonly policies: readonly NetworkPolicy[] }
  /** Returns the warnings that the proxy has logged so far. */
  | { readonly what: 'warnings' }
  | { readonly what: 'apply'; readonly objects: Objects }
  | { readonly what: 'remove'; readonly service: string }
  /** Starts a server that responds with its own address and the client's address. */
  | { readonly what: 'serve'; readonly place: Place }
  /** Sends one request. Returns the response, the error code, or `silence` if the request timed out. */
  | { readonly what: 'ask'; readonly place: Place; readonly from?: string; readonly timeoutMs: number }
  /** Starts a TCP server that resets every connection. */
  | { readonly what: 'reset'; readonly place: Omit<Place, 'transport'> }
  /** Starts a TCP echo server. */
  | { readonly what: 'echo'; readonly place: Omit<Place, 'transport'> }
  /**
   * Measures request-response round trips against an echo server. Returns the round trips per second and their median
   * duration in milliseconds.
   */
  | {
      readonly what: 'exchange';
      readonly place: Omit<Place, 'transport'>;
      readonly clients: number;
      readonly lastsMs: number;
    }
  /**
   * Measures how fast connections can be opened, with each client connecting sequentially. Returns the connections per
   * second.
   */
  | {
      readonly what: 'connect';
      readonly place: Omit<Place, 'transport'>;
      readonly clients: number;
      readonly lastsMs: number;
    }
  /** Sends an HTTP health check. Returns the status code, or the error as a string. */
  | { readonly what: 'health'; readonly host: string; readonly port: number }
  /** Runs a program in this network namespace, and returns its stdout. */
  | { readonly what: 'run'; readonly command: readonly [string, ...string[]] }
  /** Returns the reasons of all Events recorded so far. */
  | { readonly what: 'events' };

const client = createMemoryServer().client();
const programs = new Set<ChildProcess>();
let proxy: Proxy | undefined;
const warnings: string[] = [];
const logger: Logger = {
  ...silentLogger,
  warn: (message, fields) => void warnings.push(`${message} ${JSON.stringify(fields)}`),
};

async function put<T extends KubeObject>(type: ResourceType<T>, objects: readonly T[] = []): Promise<void> {
  const resource = client.resource(type);
  for (const object of objects) {
    const { name, namespace } = object.metadata;
    const old = await resource.get({ name, namespace }).catch(() => undefined);
    const written = old
      ? await resource.update({ ...object, metadata: { ...old.metadata, ...object.metadata } })
      : await resource.create(object);
    if ('status' in object) await resource.updateStatus({ ...object, metadata: written.metadata });
  }
}

async function replace<T extends KubeObject>(type: ResourceType<T>, objects: readonly T[]): Promise<void> {
  const resource = client.resource(type);
  for (const { metadata } of (await resource.list({})).items) {
    await resource.delete({ namespace: metadata.namespace, name: metadata.name }, { gracePeriodSeconds: 0 });
  }
  await put(type, objects);
}

async function listen({ host, port }: Omit<Place, 'transport'>, greet: (socket: Socket) => void): Promise<void> {
  const server = createServer((socket) => greet(socket.on('error', () => socket.destroy())));
  await once(server.listen(port, host), 'listening');
}

async function serve({ transport, host, port }: Place): Promise<void> {
  if (transport === 'TCP') {
    await listen({ host, port }, (socket) => socket.end(`${host} ${socket.remoteAddress}`));
  } else if (transport === 'UDP') {
    const socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4', (_, from: RemoteInfo) => {
      if (from.port !== 0) socket.send(`${host} ${from.address}`, from.port, from.address);
    });
    await once(socket.bind(port, host), 'listening');
  } else {
    const program = spawn('python3', ['-uc', sctpServer, host, String(port)], { stdio: ['pipe', 'pipe', 'inherit'] });
    programs.add(program);
    await once(program.stdout, 'data');
  }
}

async function ask(
  { transport, host, port, clientPort = 0 }: Place,
  { from, timeoutMs }: { from?: string; timeoutMs: number },
) {
  const silence = new Promise<string>((resolve) => setTimeout(resolve, timeoutMs, 'silence'));
  if (transport === 'TCP') {
    const socket = connect({ host, port, localPort: clientPort, ...(from !== undefined && { localAddress: from }) });
    const answer = text(socket).catch((error: unknown) => errorCodeOf(error) ?? String(error));
    return Promise.race([answer, silence]).finally(() => socket.destroy());
  }
  if (transport === 'UDP') {
    const socket = createSocket(isIPv6(host) ? 'udp6' : 'udp4');
    const answer = once(socket, 'message').then(([message]) => String(message), errorCodeOf);
    socket.bind(clientPort).connect(port, host, () => socket.send('who is there?'));
    return Promise.race([answer, silence]).finally(() => socket.close());
  }
  const words = ['-c', sctpClient, host, String(port), String(timeoutMs)];
  return text(spawn('python3', words, { stdio: ['ignore', 'pipe', 'ignore'] }).stdout);
}

/** Starts the proxy, and returns the milliseconds until its first sync of the Services is complete. */
async function startTimed(options: Extract<Order, { what: 'proxy' }>['options']): Promise<number> {
  const startedMs = performance.now();
  proxy = await startProxy({ ...options, client, logger });
  await proxy.synced;
  return performance.now() - startedMs;
}

async function exchange({ place, clients, lastsMs }: Extract<Order, { what: 'exchange' }>) {
  const tookMs: number[] = [];
  const sockets = Array.from({ length: clients }, () => connect({ ...place, noDelay: true }));
  await Promise.all(sockets.map((socket) => once(socket, 'connect')));
  const startedMs = performance.now();
  await Promise.all(
    sockets.map(async (socket) => {
      for (let sentMs = startedMs; sentMs - startedMs < lastsMs; tookMs.push(performance.now() - sentMs)) {
        sentMs = performance.now();
        socket.write('a question of some forty bytes, and its end');
        await once(socket, 'data');
      }
      socket.destroy();
    }),
  );
  const medianMs = tookMs.sort((a, b) => a - b)[Math.floor(tookMs.length / 2)] ?? NaN;
  return { perSecond: (1000 * tookMs.length) / (performance.now() - startedMs), medianMs };
}

async function connectOften({ place, clients, lastsMs }: Extract<Order, { what: 'connect' }>): Promise<number> {
  let count = 0;
  const startedMs = performance.now();
  await Promise.all(
    Array.from({ length: clients }, async () => {
      for (; performance.now() - startedMs < lastsMs; count++) {
        const socket = connect(place);
        await once(socket, 'connect');
        // Reset the connection, which frees the source port immediately. A normal close would leave ports in TIME_WAIT
        // until they run out.
        socket.resetAndDestroy();
      }
    }),
  );
  return (1000 * count) / (performance.now() - startedMs);
}

async function run([file, ...args]: readonly [string, ...string[]]): Promise<string> {
  const env = { ...process.env, PATH: `${process.env['PATH']}:/usr/sbin:/sbin` };
  return (await promisify(execFile)(file, args, { env })).stdout;
}

async function follow(order: Order): Promise<unknown> {
  switch (order.what) {
    case 'proxy':
      await proxy?.close();
      return startTimed(order.options);
    case 'stop':
      return proxy?.close();
    case 'replace':
      await replace(pods, order.pods);
      return replace(networkPolicies, order.policies);
    case 'warnings':
      return warnings;
    case 'apply':
      await put(namespaces, order.objects.namespaces);
      await put(nodes, order.objects.nodes);
      await put(services, order.objects.services);
      await put(endpointSlices, order.objects.slices);
      return put(pods, order.objects.pods);
    case 'remove':
      return client.resource(services).delete({ namespace: 'default', name: order.service });
    case 'serve':
      return serve(order.place);
    case 'ask':
      return ask(order.place, order);
    case 'echo':
      return listen(order.place, (socket) => socket.pipe(socket));
    case 'reset':
      return listen(order.place, (socket) => socket.resetAndDestroy());
    case 'exchange':
      return exchange(order);
    case 'connect':
      return connectOften(order);
    case 'health':
      return fetch(`http://${order.host}:${order.port}/`).then(({ status }) => status, String);
    case 'run':
      return run(order.command);
    case 'events':
      return (await client.resource(events).list({})).items.map(({ reason }) => reason);
  }
}

process.on('message', ({ id, order }: { readonly id: number; readonly order: Order }) => {
  follow(order).then(
    (answer) => process.send?.({ id, answer }),
    (error: unknown) => process.send?.({ id, error: String(error) }),
  );
});
process.on('disconnect', () => {
  for (const program of programs) program.kill('SIGKILL');
  process.exit();
});
