/** Tests how the API load balancer of a local cluster hands connections over to real server processes. */
import { once } from 'node:events';
import { type Socket, createConnection } from 'node:net';
import { devNull } from 'node:os';
import { fileURLToPath } from 'node:url';
import { type Clock, createManualClock, silentLogger, systemClock, systemRandomness } from '@flotilla/base';
import { startBalancer } from '@flotilla/network';
import t, { type Test } from 'tap';
import { type SupervisedProcess, startSupervisedProcess } from '@flotilla/base/daemon';

const program = fileURLToPath(new URL('support/accepting-process.js', import.meta.url));

function startServer(t: Test, name: string): SupervisedProcess {
  const spec = { name, command: process.execPath, args: [program, name], env: process.env, logFile: devNull };
  const system = { clock: systemClock, randomness: systemRandomness };
  const server = startSupervisedProcess({ ...system, spec, restart: false, onEvent: () => undefined });
  t.teardown(() => server.close(0));
  return server;
}

/** Starts a load balancer for these servers. By default it uses a manual clock that only the test advances. */
async function balance(
  t: Test,
  servers: readonly SupervisedProcess[],
  options: { readonly maxPerClient?: number; readonly clock?: Clock } = {},
) {
  const clock = createManualClock();
  let onAsked = (): void => undefined;
  const balancer = await startBalancer({
    listen: { host: '127.0.0.1', port: 0 },
    backends() {
      onAsked();
      return servers.flatMap(({ acceptor }) => acceptor ?? []);
    },
    clock,
    logger: silentLogger,
    ...options,
  });
  t.teardown(() => balancer.close());
  /** Resolves when the balancer has accepted the connection. */
  const connect = async (): Promise<Socket> => {
    const socket = createConnection({ host: '127.0.0.1', port: balancer.port }).on('error', () => undefined);
    t.teardown(() => void socket.destroy());
    await new Promise<void>((resolve) => (onAsked = resolve));
    return socket;
  };
  return { balancer, clock, connect };
}

async function ask(socket: Socket): Promise<string> {
  socket.write('x');
  return String(await once(socket, 'data'));
}

function signal({ pid }: SupervisedProcess, name: NodeJS.Signals): void {
  if (pid !== undefined) process.kill(pid, name);
}

t.test(
  'the API load balancer hands connections to the servers round-robin, and the connections survive its shutdown',
  async (t) => {
    const servers = [startServer(t, 'a'), startServer(t, 'b')];
    await Promise.all(servers.map(({ ready }) => ready));
    const { balancer, connect } = await balance(t, servers);
    const first = await connect();
    t.equal(await ask(first), 'a:x');
    t.equal(await ask(await connect()), 'b:x');
    await balancer.close();
    t.equal(await ask(first), 'a:x');
  },
);

t.test('the API load balancer skips a server that hangs or has died', async (t) => {
  const [a, b] = [startServer(t, 'a'), startServer(t, 'b')];
  await Promise.all([a.ready, b.ready]);
  const { clock, connect } = await balance(t, [a, b]);
  const askNew = async (): Promise<string> => {
    const socket = await connect();
    await clock.advance(100);
    return await ask(socket);
  };
  signal(a, 'SIGSTOP');
  t.same([await askNew(), await askNew(), await askNew()], ['b:x', 'b:x', 'b:x']);
  signal(a, 'SIGCONT');
  signal(b, 'SIGKILL');
  t.same([await askNew(), await askNew()], ['a:x', 'a:x']);
});

t.test(
  'the API load balancer passes a connection intact to another server if the first one dies during the handover',
  async (t) => {
    const [a, b] = [startServer(t, 'a'), startServer(t, 'b')];
    await Promise.all([a.ready, b.ready]);
    const { acceptor } = a;
    if (!acceptor) throw new Error('a is not ready');
    const { accept } = acceptor;
    acceptor.accept = (...args) => {
      signal(a, 'SIGSTOP');
      const isAccepted = accept(...args);
      signal(a, 'SIGKILL');
      return isAccepted;
    };
    const { connect } = await balance(t, [a, b], { clock: systemClock });
    t.equal(await ask(await connect()), 'b:x');
  },
);

t.test('the API load balancer holds a connection until a server is ready, and closes it after a timeout', async (t) => {
  const servers: SupervisedProcess[] = [];
  const { clock, connect } = await balance(t, servers);
  const closed = once(await connect(), 'close');
  await clock.advance(3000);
  const held = await connect();
  await clock.advance(3000);
  await closed;
  servers.push(startServer(t, 'a'));
  await servers[0]?.ready;
  await clock.advance(100);
  t.equal(await ask(held), 'a:x');
});

t.test(
  "the API load balancer's per-client connection limit includes connections that it has already passed to an API server",
  async (t) => {
    const server = startServer(t, 'a');
    await server.ready;
    const { connect } = await balance(t, [server], { maxPerClient: 2 });
    for (let i = 0; i < 2; i++) t.equal(await ask(await connect()), 'a:x');
    await t.rejects(ask(await connect()), { code: /ECONNRESET|EPIPE/ });
  },
);
