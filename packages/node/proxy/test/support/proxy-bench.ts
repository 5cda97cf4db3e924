/**
 * Test fixtures for the proxy: a proxy that is connected to the in-memory API server, real TCP servers as endpoints,
 * and TCP clients.
 */
import { createServer, connect, type Server, type Socket } from 'node:net';
import { endpointSlices, services, type EndpointSlice, type Service, type ServiceSpec } from '@flotilla/api';
import { createMemoryServer, type ApiClient } from '@flotilla/api-client';
import { type Clock, silentLogger, systemClock } from '@flotilla/base';
import { startProxy, type Proxy, type ProxyOptions } from '@flotilla/proxy';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import type { Test } from 'tap';

/**
 * Returns a loopback address that ends in `last`. It is derived from the process ID, so that parallel test processes
 * use different addresses.
 */
export function testAddress(last: number): string {
  return `127.${100 + (process.pid % 100)}.${200 + ((process.pid >>> 7) % 50)}.${last}`;
}
export const testPort = await reservePort();

export interface Conditions {
  readonly ready?: boolean;
  readonly serving?: boolean;
  readonly terminating?: boolean;
}

export interface ProxyBench {
  readonly client: ApiClient;
  proxy: Proxy;
  createService(name: string, spec: Partial<ServiceSpec>): Promise<Service>;
  /** Creates or replaces the EndpointSlice of a Service. `endpoints` maps each address to its conditions. */
  setEndpoints(
    name: string,
    port: number,
    endpoints: Readonly<Record<string, Conditions>>,
    protocol?: string,
  ): Promise<void>;
}

/** A clock that extends the proxy's 2 s connect timeout to one minute, because a busy machine can exceed 2 s. */
const patientClock: Clock = {
  ...systemClock,
  after: (delayMs, callback, options) => systemClock.after(delayMs === 2_000 ? 60_000 : delayMs, callback, options),
};

export async function openProxy(
  t: Test,
  options: Pick<ProxyOptions, 'nodePortAddresses' | 'clusterNetwork' | 'hostPortNodes'> = {},
): Promise<ProxyBench> {
  const client = createMemoryServer().client();
  const proxy = await startProxy({ nodeName: 'node-1', client, logger: silentLogger, clock: patientClock, ...options });
  t.teardown(() => bench.proxy.close());
  const bench: ProxyBench = {
    client,
    proxy,
    createService: (name, spec) =>
      client.resource(services).create({
        apiVersion: 'v1',
        kind: 'Service',
        metadata: { name, namespace: 'default' },
        spec: { ports: [{ port: testPort, protocol: 'TCP' }], selector: { app: name }, ...spec },
      }),
    async setEndpoints(name, port, endpoints, protocol = 'TCP') {
      const slice: EndpointSlice = {
        apiVersion: 'discovery.k8s.io/v1',
        kind: 'EndpointSlice',
        metadata: { name, namespace: 'default', labels: { 'kubernetes.io/service-name': name } },
        addressType: 'IPv4',
        ports: [{ name: '', port, protocol }],
        endpoints: Object.entries(endpoints).map(([address, conditions]) => ({ addresses: [address], conditions })),
      };
      const resource = client.resource(endpointSlices);
      await resource.update(slice).catch(() => resource.create(slice));
    },
  };
  return bench;
}

/** Starts a TCP server that sends its own address to each client, and then echoes the client's data. */
export async function startEndpoint(t: Test, address: string, port = testPort): Promise<Server> {
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    socket.on('error', () => socket.destroy());
    socket.write(`${address}\n`);
    socket.pipe(socket);
  });
  await new Promise<void>((resolve, reject) => server.once('error', reject).listen(port, address, resolve));
  t.teardown(() => server.close());
  return server;
}

export interface TestClient {
  readonly socket: Socket;
  /** The address of the endpoint that answered. */
  readonly endpoint: string;
}

/**
 * Connects to a Service address and waits until the endpoint has sent its own address. Rejects if the connection is
 * refused or reset.
 */
export function call(address: string, port = testPort): Promise<TestClient> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host: address, port });
    socket.once('error', reject);
    socket.once('close', () => reject(new Error('closed')));
    socket.once('data', (data) => {
      // Keep reading from the socket, because a paused socket would never report that the connection has ended.
      socket.resume();
      resolve({ socket, endpoint: data.toString().trimEnd() });
    });
  });
}

/** Connects to a Service address, returns the address of the endpoint that answered, and closes the connection. */
export async function ask(address: string, port = testPort): Promise<string> {
  const { socket, endpoint } = await call(address, port);
  socket.destroy();
  return endpoint;
}

export function closed(socket: Socket): Promise<void> {
  socket.on('error', () => socket.destroy());
  return new Promise((resolve) => (socket.destroyed ? resolve() : socket.once('close', () => resolve())));
}
