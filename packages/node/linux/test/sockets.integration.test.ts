/**
 * Tests Unix sockets with long paths, the lookup of the owners of TCP sockets, and sockets in another network
 * namespace.
 */
import { until } from '@flotilla/base/test/support/until';
import { coverDirectory, onOwnMachine, sh, standIn } from './support/own-machine.ts';
import { once } from 'node:events';
import { existsSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { type AddressInfo, type Socket, connect, createServer } from 'node:net';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import t, { type Test } from 'tap';
import {
  listChildProcesses,
  connectIfListening,
  createSocketFactory,
  listenPrivately,
  peerUid,
  wildcardListeners,
} from '@flotilla/linux';
import { createDirectory, idleScript, override, startScript } from '@flotilla/base/test/support/bench';

const options = onOwnMachine();
const longName = 'long'.repeat(40);

async function checkPrivateSocket(t: Test, directory: string): Promise<void> {
  const path = join(directory, 'control.sock');
  t.equal(await connectIfListening(path), undefined, 'there is no socket');
  writeFileSync(path, '');
  t.equal(await connectIfListening(path), undefined, 'nothing listens on it');
  const close = await listenPrivately(path, (socket) => socket.end('hello'));
  t.equal(statSync(path).mode.toString(8), '140600', 'the old file is replaced by a socket for this user alone');
  const socket = await connectIfListening(path);
  t.equal(socket && (await text(socket)), 'hello');
  close();
  t.strictSame(readdirSync(directory), []);
}

t.test('listenPrivately creates a Unix socket with mode 0600, and connectIfListening connects to it', (t) =>
  checkPrivateSocket(t, createDirectory(t)),
);

t.test(
  'listenPrivately and connectIfListening handle a path that is too long for the kernel, and leak no descriptor',
  options,
  async (t) => {
    const directory = join(createDirectory(t, { [`${longName}/`]: '' }), longName);
    const before = readdirSync('/proc/self/fd').length;
    await checkPrivateSocket(t, directory);
    const close = await listenPrivately(join(directory, 'other.sock'), () => undefined);
    t.match(sh('cat /proc/net/unix'), /\/proc\/self\/fd\/\d+\/other.sock/, 'it needs no writable /tmp');
    close();
    await until(() => readdirSync('/proc/self/fd').length <= before);
  },
);

t.test('without /proc, a Unix socket with a long path is reached through a temporary symlink', options, async (t) => {
  const directory = join(createDirectory(t, { [`${longName}/`]: '' }), longName);
  coverDirectory(t, `/proc/${process.pid}`, {});
  await checkPrivateSocket(t, directory);
});

t.test('in a missing directory, listenPrivately fails and connectIfListening finds no listener', async (t) => {
  const path = join(createDirectory(t), 'absent/control.sock');
  await t.rejects(
    listenPrivately(path, () => undefined),
    { code: /ENOENT|EACCES/ },
  );
  t.equal(await connectIfListening(join(path, longName, 'control.sock')), undefined);
});

async function acceptFrom(t: Test, listening: string, dialed: string) {
  const server = createServer({ allowHalfOpen: true }).listen(0, listening);
  await once(server, 'listening');
  const client = connect((server.address() as AddressInfo).port, dialed);
  const [accepted] = (await once(server, 'connection')) as [Socket];
  server.close();
  t.teardown(() => [client, accepted].forEach((socket) => socket.destroy()));
  return { client, accepted };
}

t.test("peerUid returns the peer's uid only for an open connection over localhost", options, async (t) => {
  for (const [listening, dialed, expected] of [
    ['127.0.0.1', '127.0.0.1', 0],
    ['::1', '::1', 0],
    ['127.0.0.1', '::ffff:127.0.0.1', 0],
    ['127.0.0.2', '127.0.0.2', undefined],
  ] as const) {
    const { client, accepted } = await acceptFrom(t, listening, dialed);
    t.equal(peerUid(accepted), expected, dialed);
    client.destroy();
    await once(accepted.resume(), 'end');
    t.equal(peerUid(accepted), undefined, `${dialed} after its close`);
  }
});

t.test("peerUid picks the peer's own row of /proc/net/tcp, and works on a kernel without IPv6", options, async (t) => {
  const row = (local: string, remote: string, uid: number, inode = 77): string =>
    `   0: 0100007F:${local} 0100007F:${remote} 01 00000000:00000000 00:00000000 00000000  ${uid}    0 ${inode} 1\n`;
  const rows = [row('0050', '0FAB', 1), row('0FAB', '0051', 2), row('0FAB', '0050', 1000), row('0FAC', '0050', 0, 0)];
  coverDirectory(t, `/proc/${process.pid}/net`, { tcp: `  sl  local_address rem_address\n${rows.join('')}` });
  const from = (remotePort: number) =>
    peerUid({ localAddress: '127.0.0.1', localPort: 80, remoteAddress: '127.0.0.1', remotePort } as Socket);
  t.strictSame([from(4011), from(4012), from(4013)], [1000, undefined, undefined]);
});

t.test(
  'wildcardListeners returns the ports on which processes with a given environment variable listen on 0.0.0.0 or ::',
  options,
  async (t) => {
    const listen = (marker: string, ...sockets: readonly string[]) =>
      startScript(
        t,
        `exec perl -MSocket=:all -e 'for (@ARGV) { my ($host, $port) = split /@/; my $six = $host =~ /:/;
        socket my $s, $six ? AF_INET6 : AF_INET, SOCK_STREAM, 0; setsockopt $s, IPPROTO_IPV6, IPV6_V6ONLY, 1;
        bind $s, $six ? pack_sockaddr_in6 $port, inet_pton AF_INET6, $host : pack_sockaddr_in $port, inet_aton $host or die;
        listen $s, 1; push @kept, $s } $| = 1; print "\\n"; <STDIN>' ${sockets.join(' ')}`,
        { env: { OWNER: marker, PATH: process.env['PATH'] } },
      );
    t.strictSame(wildcardListeners('OWNER', 'node/'), []);
    await listen('node/web', '0.0.0.0@8080', '::@8080', '::@443', '127.0.0.1@81', '::1@82', '127.0.0.0@83');
    await listen('node/db', '0.0.0.0@5432');
    await listen('other/db', '0.0.0.0@5433');
    t.strictSame(wildcardListeners('OWNER', 'node/'), [
      { marker: 'node/web', port: 8080 },
      { marker: 'node/web', port: 443 },
      { marker: 'node/db', port: 5432 },
    ]);
    override(t, process, 'platform', 'darwin');
    t.strictSame(wildcardListeners('OWNER', 'node/'), []);
  },
);

t.test('a socket factory opens sockets in another network namespace', options, async (t) => {
  const host = '10.9.8.7';
  const { pid } = await startScript(t, `exec unshare --net sh -c '${idleScript}'`);
  sh(`nsenter -t ${pid} -n sh -c 'ip link set lo up; ip address add ${host} dev lo'`);
  const before = listChildProcesses(process.pid);
  const factory = createSocketFactory([`--target=${pid}`, '--net']);
  t.teardown(() => factory.close());
  factory.close();
  t.strictSame(listChildProcesses(process.pid), before, 'no helper starts before the first use');

  await t.test('a socket from the socket factory receives the data of a TCP server that sends first', async (t) => {
    const server = await factory.listen({ host, port: 80 });
    t.teardown(() => void server.close());
    server.on('connection', (socket) => socket.end('hello'));
    const dialed = await Promise.all([1, 2].map(() => factory.dial({ host, port: 80 })));
    t.strictSame(await Promise.all(dialed.map((socket) => text(socket))), ['hello', 'hello']);
    await t.rejects(factory.listen({ host, port: 80 }), { code: 'EADDRINUSE', message: /address already in use/ });
    await t.rejects(factory.dial({ host, port: 81 }), { code: 'ECONNREFUSED' });
  });

  await t.test('UDP sockets from the socket factory send and receive datagrams', async (t) => {
    const [server, client] = [await factory.listenDatagrams({ host, port: 53 }), await factory.openDatagrams('udp4')];
    const ipv6 = await factory.openDatagrams('udp6');
    t.teardown(() => [server, client, ipv6].forEach((socket) => socket.close()));
    t.strictSame([server.address(), ipv6.address().family], [{ address: host, family: 'IPv4', port: 53 }, 'IPv6']);
    client.send('query', 53, host);
    t.equal(String((await once(server, 'message'))[0]), 'query');
  });

  await t.test(
    'an aborted dial of the socket factory rejects immediately, and a connection that completes later is closed',
    async (t) => {
      const server = await factory.listen({ host, port: 82 });
      t.teardown(() => void server.close());
      const aborted = { name: 'AbortError', message: 'The connection attempt was aborted' };
      await t.rejects(factory.dial({ host, port: 82 }, { signal: AbortSignal.abort() }), aborted);
      const [stop, accepted] = [new AbortController(), once(server, 'connection')];
      const dialing = factory.dial({ host, port: 82 }, { signal: stop.signal });
      stop.abort();
      await t.rejects(dialing, aborted);
      t.equal(await text((await accepted)[0] as Socket), '');
    },
  );

  t.equal(listChildProcesses(process.pid).length, before.length + 1, 'one helper serves all');
  factory.close();
  await until(() => listChildProcesses(process.pid).length === before.length);
});

t.test(
  "if the socket factory's helper exits, pending calls fail and the next call starts a new helper",
  options,
  async (t) => {
    // The channel closes before the helper exits, and nothing but the pending call keeps this process alive meanwhile.
    standIn(t, 'nsenter', 'read -r request <&3; echo >> /run/helpers; exec sleep 0.1 3>&-');
    const factory = createSocketFactory([]);
    const failure = { code: 'NAMESPACE_COMMAND_FAILED', message: 'the socket helper in the pod network exited' };
    await t.rejects(factory.dial({ host: '127.0.0.1', port: 1 }), failure);
    await t.rejects(factory.openDatagrams('udp4'), failure);
    t.equal(statSync('/run/helpers').size, 2);
  },
);

t.test("the socket factory rejects every call that can't be sent to the helper", options, async (t) => {
  standIn(t, 'nsenter', 'exec 3>&-; : > /run/closed');
  const factory = createSocketFactory([]);
  const call = () => t.rejects(factory.openDatagrams('udp4'), { code: 'NAMESPACE_COMMAND_FAILED' });
  const first = call();
  // This blocks the event loop, so that the factory has not yet noticed the exit.
  sh('until [ -e /run/closed ]; do sleep 0.01; done');
  await Promise.all([first, call(), call()]);
});

t.test("the socket factory rejects a call if the helper's response arrives without a socket", options, async (t) => {
  const answers = `id=0; while read -r request <&3; do id=$((id + 1)); echo "{\\"id\\":$id}" >&3; done; : > /run/ended`;
  standIn(t, 'nsenter', answers);
  const factory = createSocketFactory([]);
  const target = { host: '127.0.0.1', port: 1 };
  const lost = { code: 'NAMESPACE_COMMAND_FAILED', message: 'failed to receive a socket from the pod network' };
  await t.rejects(factory.dial(target), { code: 'ECONNRESET', message: 'the connection was reset' });
  await t.rejects(factory.listen(target), lost);
  await t.rejects(factory.listenDatagrams(target), lost);
  factory.close();
  factory.close();
  await until(() => existsSync('/run/ended'));
});
