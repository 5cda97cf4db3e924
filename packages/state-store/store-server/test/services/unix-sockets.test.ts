/**
 * Tests Unix sockets as client URLs, as etcd supports them: what they serve, and how the socket file is created and
 * removed.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, lstatSync, readFileSync, writeFileSync } from 'node:fs';
import http from 'node:http';
import net from 'node:net';
import { join } from 'node:path';
import { promisify } from 'node:util';
import t, { type Test } from 'tap';
import { type StoreOptionValues, storeSettings, startStore } from '@flotilla/store-server';
import { clusterService, connectService, openChannel, rpcServerKinds } from '@flotilla/wire';
import { planCluster } from '../support/cluster.ts';
import { put, unverified } from '../support/tls-members.ts';

const etcdctl = '/usr/bin/etcdctl';

interface Place {
  readonly directory: string;
  /** The path of a socket in the directory. */
  readonly path: string;
  /**
   * Starts a member, and returns a function that closes it. The member is closed at the end of the test at the latest.
   */
  start(options?: Partial<StoreOptionValues>): Promise<() => Promise<void>>;
}

async function place(t: Test): Promise<Place> {
  const plan = await planCluster(1);
  const [member] = plan.members;
  const path = join(plan.directory, 'x.sock');
  const ends: (() => Promise<void>)[] = [];
  t.teardown(async () => {
    for (const end of ends) await end();
    await plan.clean();
  });
  return {
    directory: plan.directory,
    path,
    async start(options = {}) {
      const urls = { 'listen-client-urls': [`unix://${path}`], 'advertise-client-urls': [`unix://${path}`] };
      const store = await startStore({ settings: storeSettings({ ...member?.options, ...urls, ...options }) });
      ends.push(() => store.close());
      await store.ready;
      return () => store.close();
    },
  };
}

async function ask(socketPath: string, path: string, body?: string): Promise<string> {
  const method = body === undefined ? 'GET' : 'POST';
  const asked = http.request({ socketPath, path, method, agent: false });
  asked.end(body);
  const [response] = (await once(asked, 'response')) as [http.IncomingMessage];
  let text = '';
  for await (const chunk of response.setEncoding('utf8')) text += chunk as string;
  return `${response.statusCode} ${text}`;
}

for (const kind of rpcServerKinds) {
  t.test(
    `${kind}: a member serves gRPC, HTTP and the gateway on a Unix socket, and removes the socket file on close`,
    async (t) => {
      const { path, start } = await place(t);
      const end = await start({ 'grpc-server': kind });
      t.ok(lstatSync(path).isSocket());
      t.equal(await put(`unix:${path}`), 'ok');
      t.match(await ask(path, '/health'), /^200 {"health":"true"/);
      t.match(await ask(path, '/v3/kv/range', '{"key":"YQ=="}'), /^200 .*"value":"Yg=="/);
      const channel = openChannel({ target: `unix:${path}` });
      const { members } = await connectService(channel, clusterService).MemberList({});
      channel.close();
      t.strictSame(members[0]?.clientURLs, [`unix://${path}`], 'clients are told of it');
      await end();
      t.notOk(existsSync(path));
    },
  );
}

t.test('a client URL such as unix://localhost:2379 names a socket file in the working directory', async (t) => {
  const { directory, start } = await place(t);
  const before = process.cwd();
  process.chdir(directory);
  t.teardown(() => process.chdir(before));
  await start({ 'listen-client-urls': ['unix://localhost:2379'], 'listen-metrics-urls': ['unix://localhost:1'] });
  t.ok(lstatSync(join(directory, 'localhost:2379')).isSocket());
  t.equal(await put('unix:localhost:2379'), 'ok');
  t.match(await ask(join(directory, 'localhost:1'), '/metrics'), /^200 /);
});

t.test(
  'a unixs:// client URL serves TLS, and a socket listed as both unix:// and unixs:// serves plaintext too',
  async (t) => {
    const { path, start } = await place(t);
    const end = await start({ 'auto-tls': true, 'listen-client-urls': [`unixs://${path}`] });
    t.equal(await put(`unix:${path}`, unverified), 'ok');
    t.equal(await put(`unix:${path}`), 'RpcError');
    await end();
    await start({ 'auto-tls': true, 'listen-client-urls': [`unixs://${path}`, `unix://${path}`] });
    t.equal(await put(`unix:${path}`, unverified), 'ok');
    t.equal(await put(`unix:${path}`), 'ok');
  },
);

t.test('--listen-client-http-urls can put HTTP on a separate Unix socket', async (t) => {
  const { path, directory, start } = await place(t);
  const other = join(directory, 'http.sock');
  await start({ 'listen-client-http-urls': [`unix://${other}`] });
  t.equal(await put(`unix:${path}`), 'ok');
  t.match(await ask(other, '/version'), /^200 /);
  await t.rejects(ask(path, '/version'), { code: /ECONNRESET|HPE_/ });
});

t.test('a member replaces a stale Unix socket file, but leaves a live socket or a regular file alone', async (t) => {
  const { path, start } = await place(t);
  const script = `require('net').createServer().listen(process.argv[1], () => console.log('listens'))`;
  const dead = spawn(process.execPath, ['-e', script, path], { stdio: ['ignore', 'pipe', 'inherit'] });
  await once(dead.stdout, 'data');
  dead.kill('SIGKILL');
  await once(dead, 'close');
  t.ok(lstatSync(path).isSocket());
  const end = await start();
  t.equal(await put(`unix:${path}`), 'ok');
  await end();

  // Handle socket errors, because the member's probe for a stale socket disconnects immediately.
  const living = net.createServer((socket) => socket.on('error', () => socket.destroy()).end('mine')).listen(path);
  await once(living, 'listening');
  await t.rejects(start(), { code: 'LISTEN_FAILED', message: /x\.sock is in use by another program/ });
  const [data] = (await once(net.connect({ path }), 'data')) as [Buffer];
  t.equal(data.toString(), 'mine');
  living.close();
  await once(living, 'close');

  writeFileSync(path, 'mine');
  await t.rejects(start(), { code: 'LISTEN_FAILED', message: /x\.sock is in use/ });
  t.equal(readFileSync(path, 'utf8'), 'mine');
});

t.test(
  'etcdctl reaches a member through its unix:// and unixs:// sockets',
  { skip: existsSync(etcdctl) ? false : 'etcdctl is not installed' },
  async (t) => {
    const { path, directory, start } = await place(t);
    const secure = join(directory, 's.sock');
    await start({ 'auto-tls': true, 'listen-client-urls': [`unix://${path}`, `unixs://${secure}`] });
    const call = async (...argv: string[]): Promise<string> => {
      const env = { ...process.env, ETCDCTL_API: '3' };
      return (await promisify(execFile)(etcdctl, argv, { env })).stdout;
    };
    t.equal(await call(`--endpoints=unix://${path}`, 'put', 'k', 'v'), 'OK\n');
    const careless = ['--insecure-skip-tls-verify', '--insecure-transport=false'];
    t.equal(await call(`--endpoints=unixs://${secure}`, ...careless, 'get', 'k'), 'k\nv\n');
  },
);
