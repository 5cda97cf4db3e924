/** Tests the load balancer that hands accepted sockets over to servers on the same machine. */
import { connect, type Socket } from 'node:net';
import { once } from 'node:events';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { createManualClock } from '@flotilla/base';
import { createRecordingLogger } from '@flotilla/base/test/support/bench';
import { type Acceptor } from '@flotilla/base/daemon';
import { startBalancer } from '@flotilla/network';
import { awaitEnd, connectTo, owned, receive, startServer } from './support/sockets.ts';

/**
 * Creates a fake server that sends its name to each client that it accepts. A test can replace `answerPing` and
 * `answerOffer` to make it hang or refuse.
 */
function createBackend(t: Test, name: string) {
  const backend = {
    pings: 0,
    taken: [] as { readonly socket: Socket; readonly limits: unknown }[],
    answerPing: (): Promise<boolean> => Promise.resolve(true),
    answerOffer: (): Promise<boolean> => Promise.resolve(true),
    ping() {
      backend.pings++;
      return backend.answerPing();
    },
    async accept(socket: Socket, limits: unknown) {
      if (!(await backend.answerOffer())) return false;
      backend.taken.push({ socket: owned(t, socket), limits });
      socket.write(name);
      return true;
    },
  };
  return backend;
}

const never = (): Promise<boolean> => new Promise(() => undefined);
const refuse = (): Promise<boolean> => Promise.resolve(false);
const loopback = { host: '127.0.0.1', port: 0 };

async function openBalancer(t: Test, backends: readonly Acceptor[], maxPerClient?: number) {
  const [clock, logger] = [createManualClock(), createRecordingLogger()];
  let lookups = 0;
  const list = (): readonly Acceptor[] => {
    lookups++;
    return backends;
  };
  const balancer = await startBalancer({ listen: loopback, backends: list, maxPerClient, clock, logger });
  t.teardown(() => balancer.close());
  /** Connects a client, and resolves when the balancer has accepted the connection. */
  const open = async (): Promise<Socket> => {
    const before = lookups;
    const client = await connectTo(t, balancer.port);
    await until(() => lookups > before);
    return client;
  };
  return { balancer, clock, logger, open };
}

t.test(
  'the load balancer hands unread sockets to its servers round-robin, and tells the servers the per-client connection limit',
  async (t) => {
    const [a, b] = [createBackend(t, 'a'), createBackend(t, 'b')];
    const { balancer, clock, open } = await openBalancer(t, [a, b], 1);
    const clients = [await open(), await open(), await open()];
    t.strictSame(await Promise.all(clients.map((client) => receive(client, 1))), ['a', 'b', 'a']);
    const { socket, limits } = b.taken[0] ?? {};
    t.strictSame([socket?.isPaused(), limits], [true, { maxPerClient: 1 }]);
    await clock.advance(25);
    t.strictSame([clock.pending, a.pings + b.pings], [0, 3], 'an idle balancer has no timer');
    await balancer.close();
    clients[1]?.write('still open');
    t.equal(socket && (await receive(socket, 10)), 'still open', 'a connection outlives the balancer');
    await t.rejects(connectTo(t, balancer.port), { code: 'ECONNREFUSED' });
  },
);

t.test(
  'the load balancer skips servers that hang, have exited or decline connections, and pings a hung server only once',
  async (t) => {
    const hanging = Object.assign(createBackend(t, 'h'), { answerPing: never });
    const gone = Object.assign(createBackend(t, 'g'), { answerPing: refuse });
    const declining = Object.assign(createBackend(t, 'd'), { answerOffer: refuse });
    const { clock, open } = await openBalancer(t, [hanging, gone, declining, createBackend(t, 'w')]);
    for (let round = 0; round < 3; round++) {
      const client = await open();
      await clock.advance(150);
      t.equal(await receive(client, 1), 'w');
    }
    t.strictSame([hanging.pings, gone.pings > 1, declining.pings > 1], [1, true, true]);
  },
);

t.test('the balancer hands over clients that connected before any server existed, oldest first', async (t) => {
  const backends: Acceptor[] = [];
  const { clock, open } = await openBalancer(t, backends);
  const clients = [await open(), await open()];
  t.equal(clock.pending, 1);
  const late = createBackend(t, 'l');
  backends.push(late);
  await clock.advance(25);
  t.strictSame(
    late.taken.map(({ socket }) => socket.remotePort),
    clients.map(({ localPort }) => localPort),
  );
});

t.test('the balancer closes a waiting client after 5 s in which no server accepted any connection', async (t) => {
  const { clock, open } = await openBalancer(t, []);
  const first = await open();
  await clock.advance(1000);
  const second = await open();
  await clock.advance(3975);
  t.equal(first.resume().readableEnded, false);
  await clock.advance(25);
  await awaitEnd(first);
  await clock.advance(975);
  t.strictSame([second.resume().readableEnded, clock.pending], [false, 1]);
  await clock.advance(50);
  t.strictSame([await awaitEnd(second), clock.pending], ['end', 0]);
});

t.test('the balancer keeps a client waiting beyond 5 s while a slow server still accepts other clients', async (t) => {
  const slow = createBackend(t, 's');
  const { clock, open } = await openBalancer(t, [slow]);
  slow.answerOffer = () => new Promise((resolve) => clock.after(3000, () => resolve(true)));
  const clients = [await open(), await open(), await open()];
  await clock.advance(9000);
  t.strictSame(await Promise.all(clients.map((client) => receive(client, 1))), ['s', 's', 's']);
});

t.test(
  'the load balancer limits the number of waiting connections per client, and closes the waiting connections on shutdown',
  async (t) => {
    const backend = createBackend(t, 'a');
    let decline = (): void => undefined;
    backend.answerOffer = () => new Promise((resolve) => (decline = () => resolve(false)));
    const { balancer, clock, logger, open } = await openBalancer(t, [backend], 2);
    const [offered, waiting] = [await open(), await open()];
    t.equal(await awaitEnd(owned(t, connect(balancer.port, '127.0.0.1'))), 'ECONNRESET');
    t.match(logger.lines, [['warn', /the client has too many/, { listener: 'API load balancer', limit: 2 }]]);
    await balancer.close();
    decline();
    await Promise.all([awaitEnd(offered), awaitEnd(waiting)]);
    t.equal(clock.pending, 0);
  },
);

t.test(
  'startBalancer accepts an existing listener, and throws PORT_IN_USE only if the address is in use',
  async (t) => {
    const { server, port } = await startServer(t);
    const options = { backends: () => [backend], clock: createManualClock(), logger: createRecordingLogger() };
    const backend = createBackend(t, 'a');
    await t.rejects(startBalancer({ ...options, listen: { ...loopback, port } }), { code: 'PORT_IN_USE' });
    const foreign = { host: 'fe80::1', port: 0 };
    await t.rejects(startBalancer({ ...options, listen: foreign }), { code: /^E(INVAL|ADDRNOTAVAIL|AFNOSUPPORT)$/ });
    const balancer = await startBalancer({ ...options, listen: server });
    t.teardown(() => balancer.close());
    t.equal(balancer.port, port);
    t.equal(String((await once(await connectTo(t, port), 'data'))[0]), 'a');
  },
);
