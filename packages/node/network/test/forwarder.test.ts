/**
 * Tests the forwarder, a TCP load balancer that replays a client's first bytes to the next backend until one responds.
 */
import { once } from 'node:events';
import { type AddressInfo, type Socket, createConnection, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { createManualClock, silentLogger, systemClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { createRecordingLogger } from '@flotilla/base/test/support/bench';
import { type Forwarder, startForwarder } from '@flotilla/network';
import t, { type Test } from 'tap';
import { awaitEnd, connectTo, findClosedPort, receive, squeezeBudget, startServer } from './support/sockets.ts';

interface TestBackend {
  readonly port: number;
  kill(): void;
}

/**
 * Starts a backend that answers each line with `<name>:<line>`. A mute backend accepts connections but never responds.
 */
async function startBackend(t: { teardown(end: () => void): void }, name: string, mute = false): Promise<TestBackend> {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on('error', () => socket.destroy());
    socket.on('data', (bytes) => {
      if (!mute) socket.write(`${name}:${bytes.toString()}`);
    });
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const kill = (): void => {
    server.close();
    for (const socket of sockets) socket.destroy();
  };
  t.teardown(kill);
  return {
    port: (server.address() as AddressInfo).port,
    kill,
  };
}

async function startWith(
  t: { teardown(end: () => Promise<void>): void },
  ports: readonly number[],
  { firstByteTimeoutMs = 60_000, holdTimeoutMs = 60_000, clock = systemClock } = {},
): Promise<Forwarder> {
  const forwarder = await startForwarder({
    listen: { host: '127.0.0.1', port: 0 },
    backends: () => ports.map((port) => ({ name: `p${port}`, host: '127.0.0.1', port })),
    firstByteTimeoutMs,
    holdTimeoutMs,
    clock,
    logger: silentLogger,
  });
  t.teardown(() => forwarder.close());
  return forwarder;
}

/**
 * Starts a forwarder with its default timeouts on a manual clock, in front of two servers whose connections the test
 * handles directly.
 */
async function startWithServers(t: Test) {
  const [first, second] = [await startServer(t), await startServer(t)];
  const [clock, logger] = [createManualClock(), createRecordingLogger()];
  const backends = Object.entries({ first, second }).map(([name, { host, port }]) => ({ name, host, port }));
  const listen = { host: '127.0.0.1', port: 0 };
  const forwarder = await startForwarder({ listen, backends: () => [...backends], clock, logger });
  t.teardown(() => forwarder.close());
  const open = async (server: typeof first) => ({
    client: await connectTo(t, forwarder.port),
    backend: await server.next(),
  });
  return { first, second, backends, clock, logger, forwarder, open };
}

async function ask(socket: Socket, line: string): Promise<string> {
  socket.write(line);
  const [answer] = (await once(socket, 'data')) as [Buffer];
  return answer.toString();
}

async function askOnce(port: number, line: string): Promise<string> {
  const socket = createConnection({ host: '127.0.0.1', port });
  try {
    return await ask(socket, line);
  } finally {
    socket.destroy();
  }
}

void t.test('the forwarder connects clients to the first backend, and relays data both ways', async (t) => {
  const a = await startBackend(t, 'a');
  const b = await startBackend(t, 'b');
  const { port } = await startWith(t, [a.port, b.port]);
  t.equal(await askOnce(port, '1'), 'a:1');
  const socket = createConnection({ host: '127.0.0.1', port });
  t.teardown(() => socket.destroy());
  t.equal(await ask(socket, 'x'), 'a:x');
  t.equal(await ask(socket, 'y'), 'a:y');
});

void t.test('the forwarder skips a dead backend without new clients noticing', async (t) => {
  const a = await startBackend(t, 'a');
  const b = await startBackend(t, 'b');
  const { port } = await startWith(t, [a.port, b.port]);
  const open = createConnection({ host: '127.0.0.1', port });
  t.equal(await ask(open, 'x'), 'a:x');
  a.kill();
  await once(open, 'close');
  for (let i = 0; i < 4; i++) t.equal(await askOnce(port, 'x'), 'b:x');
});

void t.test(
  "the TCP forwarder replays a client's initial bytes to the next backend if the current backend does not respond",
  async (t) => {
    const mute = await startBackend(t, 'mute', true);
    const b = await startBackend(t, 'b');
    const { port } = await startWith(t, [mute.port, b.port], { firstByteTimeoutMs: 50 });
    t.equal(await askOnce(port, 'hello'), 'b:hello');
  },
);

void t.test('the forwarder keeps waiting for a backend that is still responding to other connections', async (t) => {
  const server = createServer().listen(0, '127.0.0.1');
  t.teardown(() => void server.close());
  await once(server, 'listening');
  const clock = createManualClock();
  const options = { clock, firstByteTimeoutMs: 2000, holdTimeoutMs: 0 };
  const { port } = await startWith(t, [(server.address() as AddressInfo).port], options);
  const connect = async () => {
    const client = createConnection({ host: '127.0.0.1', port });
    const [backend] = (await once(server, 'connection')) as [Socket];
    return { answer: text(client), backend };
  };
  const [waiting, other] = [await connect(), await connect()];
  other.backend.end('first');
  await other.answer;
  await clock.advance(2000);
  waiting.backend.end('second');
  t.equal(await waiting.answer, 'second');
});

void t.test('the forwarder keeps waiting for the only backend, however slow it is', async (t) => {
  const server = createServer().listen(0, '127.0.0.1');
  t.teardown(() => void server.close());
  await once(server, 'listening');
  const clock = createManualClock();
  const options = { clock, firstByteTimeoutMs: 2000, holdTimeoutMs: 0 };
  const { port } = await startWith(t, [(server.address() as AddressInfo).port], options);
  const client = createConnection({ host: '127.0.0.1', port });
  client.write('hello');
  const [backend] = (await once(server, 'connection')) as [Socket];
  await once(backend, 'data');
  await clock.advance(10_000);
  backend.end('late');
  t.equal(await text(client), 'late');
});

void t.test('the forwarder keeps a client waiting until a backend comes up', async (t) => {
  const a = await startBackend(t, 'a');
  const { port: later } = a;
  // Start the forwarder before killing the backend, so that the forwarder cannot be assigned the backend's freed port.
  const { port } = await startWith(t, [later]);
  a.kill();
  const answer = askOnce(port, 'early');
  const server = createServer((socket) => socket.once('data', (bytes) => socket.end(`later:${bytes.toString()}`)));
  t.teardown(() => server.close());
  server.listen(later, '127.0.0.1');
  t.equal(await answer, 'later:early');
});

void t.test(
  "the TCP forwarder closes a client's connection if no backend comes up before the wait times out",
  async (t) => {
    const a = await startBackend(t, 'a');
    const { port } = await startWith(t, [a.port], { holdTimeoutMs: 50 });
    a.kill();
    const socket = createConnection({ host: '127.0.0.1', port });
    socket.on('error', () => undefined);
    socket.write('x');
    await once(socket, 'close');
  },
);

void t.test('the forwarder closes the backend connection when its client disconnects', async (t) => {
  const { first, open } = await startWithServers(t);
  const [answered, unanswered] = [await open(first), await open(first)];
  answered.backend.write('x');
  await receive(answered.client, 1);
  for (const { client, backend } of [answered, unanswered]) {
    client.resetAndDestroy();
    t.equal(await awaitEnd(backend), 'end');
  }
});

void t.test('the forwarder closes the connection of a client that disconnects without sending anything', async (t) => {
  const mute = await startBackend(t, 'mute', true);
  const { port } = await startWith(t, [mute.port]);
  const socket = createConnection({ host: '127.0.0.1', port });
  socket.end();
  await once(socket, 'close');
});

void t.test('startForwarder throws PORT_IN_USE for an occupied port, and close ends all connections', async (t) => {
  const a = await startBackend(t, 'a');
  await t.rejects(
    startForwarder({
      listen: { host: '127.0.0.1', port: a.port },
      backends: () => [],
      clock: systemClock,
      logger: silentLogger,
    }),
    {
      code: 'PORT_IN_USE',
      message: `port ${a.port} on 127.0.0.1 is in use by another program`,
      cause: { code: 'EADDRINUSE' },
    },
  );
  const forwarder = await startWith(t, [a.port]);
  const socket = createConnection({ host: '127.0.0.1', port: forwarder.port });
  await ask(socket, 'x');
  socket.on('error', () => undefined);
  const closed = once(socket, 'close');
  await forwarder.close();
  await forwarder.close();
  await closed;
});

t.test(
  "the forwarder gives up on a backend after 2 s of silence, and replays all the client's data to the next",
  async (t) => {
    const { first, second, clock, logger, forwarder, open } = await startWithServers(t);
    const { client, backend } = await open(first);
    for (const part of ['one ', 'two ']) {
      client.write(part);
      t.equal(await receive(backend, 4), part);
    }
    await clock.advance(1999);
    t.strictSame([logger.lines, forwarder.backendsInUse()], [[], new Set()]);
    await clock.advance(1);
    const next = await second.next();
    t.equal(await receive(next, 8), 'one two ');
    t.strictSame(logger.lines, [['debug', 'backend failed; trying the next', { backend: 'first' }]]);
    next.write('hi');
    await receive(client, 2);
    t.strictSame([clock.pending, forwarder.backendsInUse()], [0, new Set(['second'])]);
    client.end('three');
    t.equal(await text(next), 'three', 'later bytes arrive once');
  },
);

t.test(
  'the TCP forwarder moves a waiting client to the next backend once the current backend has stopped responding on all its connections',
  async (t) => {
    const { first, second, clock, open } = await startWithServers(t);
    const answer = async ({ client, backend }: Awaited<ReturnType<typeof open>>): Promise<void> => {
      backend.write('x');
      await receive(client, 1);
    };
    await answer(await open(first));
    const waiting = await open(first);
    await answer(await open(first));
    await clock.advance(2000);
    t.strictSame([second.accepted, clock.pending], [[], 1]);
    await clock.advance(2000);
    await answer({ ...waiting, backend: await second.next() });
  },
);

t.test("the forwarder supports half-close from either side after the backend's first response", async (t) => {
  const { first, forwarder, open } = await startWithServers(t);
  const { client, backend } = await open(first);
  backend.write('a');
  await receive(client, 1);
  client.end();
  await awaitEnd(backend);
  backend.end('late answer');
  t.equal(await text(client), 'late answer');
  await until(() => forwarder.backendsInUse().size, { equals: 0 });

  const other = await open(first);
  other.backend.end('a');
  await awaitEnd(other.client);
  other.client.write('late request');
  t.equal(await receive(other.backend, 12), 'late request');
});

t.test(
  'the forwarder buffers at most 64 KiB before a backend responds, and delivers the rest afterwards',
  async (t) => {
    const { first, clock, open } = await startWithServers(t);
    const { client, backend } = await open(first);
    client.write('x'.repeat(65_536));
    await receive(backend, 65_536);
    client.write('more');
    await clock.advance(0);
    t.equal(backend.read(), null);
    backend.write('a');
    t.equal(await receive(backend, 4), 'more');
  },
);

t.test('the forwarder keeps a client waiting for 5 s while every backend refuses connections', async (t) => {
  const { backends, clock, logger, forwarder } = await startWithServers(t);
  backends.splice(0, 2, { name: 'dead', host: '127.0.0.1', port: await findClosedPort(t) });
  const client = await connectTo(t, forwarder.port);
  const attempts = (): number => logger.lines.filter(([, message]) => message.startsWith('backend failed')).length;
  await until(attempts, { equals: 1 });
  t.match(logger.lines[0], ['debug', 'forwarded connection broke', { reason: /ECONNREFUSED/ }]);
  await clock.advance(25);
  await until(attempts, { equals: 2 });
  backends.length = 0;
  client.end();
  await awaitEnd(client);
  await clock.advance(25);
  t.strictSame([attempts(), clock.pending], [2, 0], 'nothing is tried for a client that has left');

  const held = await connectTo(t, forwarder.port);
  held.write('first flight');
  await until(() => clock.pending, { equals: 1 });
  await clock.advance(4999);
  t.equal(clock.pending, 1);
  await clock.advance(1);
  t.strictSame([clock.pending, await awaitEnd(held)], [0, 'end']);
});

t.test(
  'the TCP forwarder can close all connections to one backend, and drops only unanswered connections when file descriptors run short',
  async (t) => {
    const { first, second, backends, logger, forwarder, open } = await startWithServers(t);
    const toFirst = await open(first);
    backends.reverse();
    const [toSecond, unanswered] = [await open(second), await open(second)];
    for (const { client, backend } of [toFirst, toSecond]) {
      backend.write('a');
      await receive(client, 1);
    }
    t.strictSame([forwarder.host, forwarder.backendsInUse()], ['127.0.0.1', new Set(['first', 'second'])]);
    squeezeBudget(5);
    await awaitEnd(unanswered.client);
    t.match(logger.lines[0], ['warn', /too many open files/, { listener: 'API load balancer' }]);
    forwarder.disconnect('first');
    await awaitEnd(toFirst.client);
    t.strictSame(forwarder.backendsInUse(), new Set(['second']));
    await Promise.all([forwarder.close(), forwarder.stopped]);
    t.equal(await awaitEnd(toSecond.backend), 'end');
  },
);
