/** Tests the Service proxy in userspace mode, with real sockets on loopback addresses and an in-memory API server. */
import { spawn } from 'node:child_process';
import { createHash, randomBytes } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { until } from '@flotilla/base/test/support/until';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';
import { type KubeObject, endpointSlices, events, pods, services } from '@flotilla/api';
import { type Clock, type NetworkAccess, createManualClock, ownNetwork, silentLogger } from '@flotilla/base';
import { holdPort, startProxy } from '@flotilla/proxy';
import { ask, call, closed, openProxy, startEndpoint, testAddress, testPort } from './support/proxy-bench.ts';

const clusterIP = testAddress(1);
const first = testAddress(11);
const second = testAddress(12);
const ready = { ready: true };

async function servedBy(address: string): Promise<string> {
  return until(() => ask(address).catch(() => undefined));
}

const onLoopback = needs('all of 127.0.0.0/8');

t.test('the proxy distributes connections round-robin over the ready endpoints of a Service', onLoopback, async (t) => {
  const bench = await openProxy(t);
  await startEndpoint(t, first);
  await startEndpoint(t, second);
  await startEndpoint(t, testAddress(13));
  await bench.createService('web', { clusterIP });
  await bench.setEndpoints('web', testPort, { [first]: ready, [second]: ready, [testAddress(13)]: { ready: false } });
  await servedBy(clusterIP);
  const answers = [];
  for (let i = 0; i < 4; i++) answers.push(await ask(clusterIP));
  t.same([...new Set(answers)].sort(), [first, second]);
  t.equal(answers[0], answers[2]);
  t.not(answers[0], answers[1]);
});

for (const [kind, label] of [
  [services, 'service.kubernetes.io/service-proxy-name'],
  [endpointSlices, 'service.kubernetes.io/headless'],
] as const) {
  t.test(`the proxy ignores a ${kind.kind} with the label ${label}`, onLoopback, async (t) => {
    const bench = await openProxy(t);
    await startEndpoint(t, first);
    await bench.createService('web', { clusterIP });
    await bench.setEndpoints('web', testPort, { [first]: ready });
    t.equal(await servedBy(clusterIP), first);
    const body = { metadata: { labels: { [label]: 'other' } } };
    await bench.client
      .resource<KubeObject>(kind)
      .patch({ namespace: 'default', name: 'web' }, { type: 'application/merge-patch+json', body });
    await until(async () => (await ask(clusterIP).catch(() => undefined)) !== first);
  });
}

t.test(
  "the proxy updates its routes when a Service's endpoints change or the Service is deleted",
  onLoopback,
  async (t) => {
    const bench = await openProxy(t);
    await startEndpoint(t, first);
    await startEndpoint(t, second);
    await bench.createService('web', { clusterIP });
    await bench.setEndpoints('web', testPort, { [first]: ready });
    t.equal(await servedBy(clusterIP), first);
    await bench.setEndpoints('web', testPort, { [second]: ready });
    await until(async () => (await ask(clusterIP)) === second);
    await bench.setEndpoints('web', testPort, {});
    await until(() =>
      ask(clusterIP).then(
        () => false,
        () => true,
      ),
    );
    await bench.client.resource(services).delete({ namespace: 'default', name: 'web' });
    await until(() =>
      ask(clusterIP).then(
        () => false,
        (error: NodeJS.ErrnoException) => error.code === 'ECONNREFUSED',
      ),
    );
    t.same(bench.proxy.routes(), []);
  },
);

t.test('the proxy skips an endpoint that refuses connections and tries the next one', onLoopback, async (t) => {
  const bench = await openProxy(t);
  await startEndpoint(t, second);
  await bench.createService('web', { clusterIP });
  await bench.setEndpoints('web', testPort, { [first]: ready, [second]: ready });
  await servedBy(clusterIP);
  for (let i = 0; i < 4; i++) t.equal(await ask(clusterIP), second);
});

t.test(
  'the proxy skips an endpoint that is itself a Service address, so that connections cannot loop',
  onLoopback,
  async (t) => {
    const bench = await openProxy(t);
    const otherIP = testAddress(3);
    await startEndpoint(t, first);
    await startEndpoint(t, second);
    await bench.createService('other', { clusterIP: otherIP });
    await bench.setEndpoints('other', testPort, { [first]: ready });
    await servedBy(otherIP);
    await bench.createService('web', { clusterIP });
    await bench.setEndpoints('web', testPort, { [clusterIP]: ready, [otherIP]: ready, [second]: ready });
    await servedBy(clusterIP);
    for (let i = 0; i < 3; i++) t.equal(await ask(clusterIP), second);
  },
);

t.test(
  'the proxy refuses to connect to a loopback endpoint of a Service whose cluster IP is not a loopback address',
  onLoopback,
  async (t) => {
    const node = testAddress(4);
    const bench = await openProxy(t, { nodePortAddresses: [node] });
    await startEndpoint(t, first);
    await bench.setEndpoints('web', testPort, { [first]: ready });
    const ports = [{ port: 80, nodePort: testPort, protocol: 'TCP' }];
    await bench.createService('web', { type: 'NodePort', clusterIP: '192.0.2.7', ports });
    await until(() => bench.proxy.routes().some(({ route, listening }) => route.includes(node) && listening));
    await t.rejects(ask(node), /ECONNRESET|closed/);
  },
);

t.test(
  'the proxy forwards all data in both directions, even after the client has half-closed the connection',
  onLoopback,
  async (t) => {
    const bench = await openProxy(t);
    await startEndpoint(t, first);
    await bench.createService('web', { clusterIP });
    await bench.setEndpoints('web', testPort, { [first]: ready });
    await servedBy(clusterIP);
    const { socket } = await call(clusterIP);
    const payload = randomBytes(16 << 20);
    const received = createHash('sha256');
    let size = 0;
    socket.on('data', (chunk: Buffer) => {
      received.update(chunk);
      size += chunk.length;
    });
    socket.end(payload);
    await once(socket, 'end');
    t.equal(size, payload.length, 'the echo of what was sent before the end');
    t.equal(received.digest('hex'), createHash('sha256').update(payload).digest('hex'));
  },
);

t.test(
  'a terminating endpoint keeps its proxied connections while it is still serving, and gets new connections only if no endpoint is ready',
  onLoopback,
  async (t) => {
    const bench = await openProxy(t);
    await startEndpoint(t, first);
    await bench.createService('web', { clusterIP });
    await bench.setEndpoints('web', testPort, { [first]: ready });
    await servedBy(clusterIP);
    const { socket } = await call(clusterIP);
    const ended = closed(socket);
    await startEndpoint(t, second);
    const ending = { ready: false, serving: true, terminating: true };
    await bench.setEndpoints('web', testPort, { [first]: ending, [second]: ready });
    await until(async () => (await ask(clusterIP)) === second && (await ask(clusterIP)) === second);
    await bench.setEndpoints('web', testPort, { [first]: ending });
    await until(async () => (await ask(clusterIP)) === first);
    socket.write('still here?');
    const [echo] = (await once(socket, 'data')) as [Buffer];
    t.equal(echo.toString(), 'still here?');
    await bench.setEndpoints('web', testPort, { [first]: { ready: false, serving: false, terminating: true } });
    await ended;
  },
);

t.test("the proxy closes a client's connection when the endpoint closes its socket", onLoopback, async (t) => {
  const bench = await openProxy(t);
  const server = await startEndpoint(t, first);
  server.on('connection', (socket) => socket.once('data', () => socket.destroy()));
  await bench.createService('web', { clusterIP });
  await bench.setEndpoints('web', testPort, { [first]: ready });
  await servedBy(clusterIP);
  const { socket } = await call(clusterIP);
  const ended = closed(socket);
  // The proxy cannot distinguish a closed endpoint from a half-closed one until a write fails, so the client keeps
  // writing.
  const knocking = setInterval(() => socket.write('anybody there?'), 10);
  await ended;
  clearInterval(knocking);
});

t.test(
  'with session affinity, the proxy keeps a client on one endpoint until that endpoint is removed',
  onLoopback,
  async (t) => {
    const bench = await openProxy(t);
    await startEndpoint(t, first);
    await startEndpoint(t, second);
    await bench.createService('web', { clusterIP, sessionAffinity: 'ClientIP' });
    await bench.setEndpoints('web', testPort, { [first]: ready, [second]: ready });
    const answer = await servedBy(clusterIP);
    for (let i = 0; i < 4; i++) t.equal(await ask(clusterIP), answer);
    const other = answer === first ? second : first;
    await bench.setEndpoints('web', testPort, { [other]: ready });
    await until(async () => (await ask(clusterIP)) === other);
  },
);

t.test('the proxy serves a node port on 127.0.0.1 by default', onLoopback, async (t) => {
  const bench = await openProxy(t);
  const nodePort = await reservePort();
  await startEndpoint(t, first);
  await bench.createService('web', {
    clusterIP,
    type: 'NodePort',
    ports: [{ port: testPort, protocol: 'TCP', nodePort }],
  });
  await bench.setEndpoints('web', testPort, { [first]: ready });
  t.equal(await until(() => ask('127.0.0.1', nodePort).catch(() => undefined)), first);
});

t.test(
  'the proxy serves a healthCheckNodePort once the program that was using the port releases it',
  onLoopback,
  async (t) => {
    const node = testAddress(2);
    const bench = await openProxy(t, { nodePortAddresses: [node] });
    const other = await startEndpoint(t, node);
    await bench.createService('web', {
      clusterIP,
      type: 'LoadBalancer',
      externalTrafficPolicy: 'Local',
      healthCheckNodePort: testPort,
    });
    await until(() => bench.proxy.routes().some(({ listening }) => listening));
    other.close();
    const socket = await until(() => {
      const attempt = connect(testPort, node);
      return once(attempt, 'connect').then(
        () => attempt,
        () => undefined,
      );
    });
    socket.write('GET / HTTP/1.0\r\n\r\n');
    t.match(await text(socket), /^HTTP\/1.1 503 /u);
  },
);

t.test(
  'the proxy forwards UDP datagrams to an endpoint and returns the replies to the client',
  onLoopback,
  async (t) => {
    const bench = await openProxy(t);
    const endpoint = createSocket('udp4', (message, from) =>
      endpoint.send(`echo ${message.toString()}`, from.port, from.address),
    );
    await new Promise<void>((resolve) => endpoint.bind(testPort, first, resolve));
    t.teardown(() => endpoint.close());
    await bench.createService('dns', { clusterIP, ports: [{ port: testPort, protocol: 'UDP' }] });
    await bench.client.resource(endpointSlices).create({
      apiVersion: 'discovery.k8s.io/v1',
      kind: 'EndpointSlice',
      metadata: { name: 'dns', namespace: 'default', labels: { 'kubernetes.io/service-name': 'dns' } },
      addressType: 'IPv4',
      ports: [{ name: '', port: testPort, protocol: 'UDP' }],
      endpoints: [{ addresses: [first], conditions: ready }],
    });
    const client = createSocket('udp4');
    t.teardown(() => client.close());
    let answer = '';
    client.on('message', (message) => (answer = message.toString()));
    await until(async () => {
      client.send('hello', testPort, clusterIP);
      await new Promise((resolve) => setTimeout(resolve, 10));
      return answer !== '';
    });
    t.equal(answer, 'echo hello');
  },
);

t.test('the proxy closes an upstream UDP socket that cannot be connected to its endpoint', onLoopback, async (t) => {
  const closings: Promise<unknown>[] = [];
  const openDatagrams: NetworkAccess['openDatagrams'] = async (type) => {
    const socket = await ownNetwork.openDatagrams(type);
    closings.push(new Promise((resolve) => socket.once('close', resolve)));
    return socket;
  };
  const node = testAddress(4);
  const bench = await openProxy(t, { nodePortAddresses: [node], clusterNetwork: { ...ownNetwork, openDatagrams } });
  // The endpoint is a broadcast address, because the kernel refuses to connect a socket to one.
  await bench.setEndpoints('dns', testPort, { '127.255.255.255': ready }, 'UDP');
  const ports = [{ port: 53, nodePort: testPort, protocol: 'UDP' }];
  await bench.createService('dns', { type: 'NodePort', clusterIP, ports });
  const client = createSocket('udp4');
  t.teardown(() => client.close());
  await until(() => {
    client.send('hello', testPort, node);
    return closings.length > 0;
  });
  await t.resolves(Promise.all(closings));
});

t.test('the proxy moves a UDP client away from an endpoint that is no longer ready', onLoopback, async (t) => {
  const bench = await openProxy(t);
  for (const address of [first, second]) {
    const endpoint = createSocket('udp4', (_, from) => endpoint.send(address, from.port, from.address));
    await new Promise<void>((resolve) => endpoint.bind(testPort, address, resolve));
    t.teardown(() => endpoint.close());
  }
  await bench.createService('dns', { clusterIP, ports: [{ port: testPort, protocol: 'UDP' }] });
  let answer = '';
  const client = createSocket('udp4', (message) => (answer = message.toString()));
  t.teardown(() => client.close());
  const answeredBy = (address: string): Promise<void> =>
    until(() => {
      client.send('hello', testPort, clusterIP);
      return answer === address;
    });
  await bench.setEndpoints('dns', testPort, { [first]: ready }, 'UDP');
  await answeredBy(first);
  await bench.setEndpoints('dns', testPort, { [first]: { ready: false }, [second]: ready }, 'UDP');
  t.ok(await answeredBy(second));
});

t.test(
  'only one of several proxies on a machine serves a port, and another takes over when that proxy is killed',
  onLoopback,
  async (t) => {
    const bench = await openProxy(t);
    await startEndpoint(t, first);
    const owner = spawn(
      process.execPath,
      [fileURLToPath(new URL('./support/proxy-process.js', import.meta.url)), clusterIP, first, String(testPort)],
      {
        stdio: ['ignore', 'pipe', 'inherit'],
      },
    );
    t.teardown(() => owner.kill('SIGKILL'));
    await once(owner.stdout, 'data');
    await bench.createService('web', { clusterIP });
    await bench.setEndpoints('web', testPort, { [first]: ready });
    await until(() => bench.proxy.routes().length, { equals: 1 });
    t.equal(await ask(clusterIP), first);
    t.same(bench.proxy.routes(), [{ route: `TCP ${clusterIP}:${testPort}`, listening: false }]);
    owner.kill('SIGKILL');
    t.equal(await servedBy(clusterIP), first);
    t.same(bench.proxy.routes(), [{ route: `TCP ${clusterIP}:${testPort}`, listening: true }]);
  },
);

const standsBy = { skip: process.platform !== 'linux' && 'only Linux has abstract names' };
t.test(
  'when another process owns a port, holdPort waits without frequent polling, and binds the port as soon as that process releases it',
  standsBy,
  async (t) => {
    const delaysMs: number[] = [];
    // Use a manual clock, or the first short retry timer could fire too early. The standby must first connect to the
    // socket on which the port's holder announces that the port is free.
    const stopped = createManualClock();
    const clock: Clock = {
      ...stopped,
      after(delayMs, callback, options) {
        delaysMs.push(delayMs);
        return stopped.after(delayMs, callback, options);
      },
    };
    const portName = `test/${process.pid}`;
    let free = true;
    const bind = (): Promise<void> => {
      const error = free ? undefined : Object.assign(new Error('in use'), { code: 'EADDRINUSE' });
      free = false;
      return error ? Promise.reject(error) : Promise.resolve();
    };
    const denied = t.fail.bind(t, 'denied');
    const holder = holdPort({ clock, portName, bind, denied });
    await holder.bound;
    const standby = holdPort({ clock, portName, bind, denied });
    t.teardown(() => standby.close());
    await until(() => delaysMs.length > 1);
    t.ok((delaysMs.at(-1) ?? 0) >= 10_000, `it tries again after ${delaysMs.join(' and ')} ms`);
    free = true;
    await holder.close();
    await standby.bound;
    t.equal(delaysMs.length, 2, 'no timer woke it');
  },
);

t.test(
  'the proxy records a Warning Event for a Service whose cluster IP is not an address of the machine',
  onLoopback,
  async (t) => {
    const bench = await openProxy(t);
    await bench.createService('far', { clusterIP: '198.51.100.7' });
    const told = await until(async () => {
      const { items } = await bench.client.resource(events).list({ namespace: 'default' });
      return items.find(({ reason }) => reason === 'AddressNotAvailable');
    });
    t.match(told, { type: 'Warning', involvedObject: { kind: 'Service', name: 'far' }, message: /127\.0\.0\.0\/8/ });
  },
);

t.test('the proxy creates no route for a headless Service', onLoopback, async (t) => {
  const bench = await openProxy(t);
  await bench.createService('headless', { clusterIP: 'None' });
  await bench.createService('web', { clusterIP });
  await until(() => bench.proxy.routes().length > 0);
  t.same(
    bench.proxy.routes().map(({ route }) => route),
    [`TCP ${clusterIP}:${testPort}`],
  );
});

t.test('closing the proxy releases all its ports and closes all its connections', onLoopback, async (t) => {
  const bench = await openProxy(t);
  await startEndpoint(t, first);
  await bench.createService('web', { clusterIP });
  await bench.setEndpoints('web', testPort, { [first]: ready });
  await servedBy(clusterIP);
  const { socket } = await call(clusterIP);
  const ended = closed(socket);
  await bench.proxy.close();
  await bench.proxy.stopped;
  await ended;
  const refused = connect(testPort, clusterIP);
  const [error] = (await once(refused, 'error')) as [NodeJS.ErrnoException];
  t.equal(error.code, 'ECONNREFUSED');
  bench.proxy = await startProxy({ nodeName: 'node-1', client: bench.client, logger: silentLogger });
  t.equal(await servedBy(clusterIP), first);
});

t.test('the proxy serves host ports only for pods on the nodes in hostPortNodes', onLoopback, async (t) => {
  const options = { nodePortAddresses: [testAddress(4)], clusterNetwork: ownNetwork, hostPortNodes: ['a', 'b'] };
  const { client, proxy } = await openProxy(t, options);
  const hostPorts = { other: testPort, a: await reservePort(), b: await reservePort() };
  for (const [nodeName, hostPort] of Object.entries(hostPorts)) {
    const containers = [{ name: 'main', image: 'web', ports: [{ containerPort: 80, hostPort }] }];
    const metadata = { name: nodeName, namespace: 'default' };
    const pod = await client
      .resource(pods)
      .create({ apiVersion: 'v1', kind: 'Pod', metadata, spec: { nodeName, containers } });
    await client.resource(pods).updateStatus({ ...pod, status: { podIP: first } });
  }
  await until(() => proxy.routes().length >= 2);
  const ports = proxy.routes().map(({ route }) => Number(/\d+$/.exec(route)));
  t.same(new Set(ports), new Set([hostPorts.a, hostPorts.b]));
});
