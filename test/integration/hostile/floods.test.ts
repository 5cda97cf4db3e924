/**
 * Floods a store member with clients that tie up resources: connections that send half a request, thousands of idle
 * streams, and readers that never read. The member must keep serving, and must not retain more memory from one flood to
 * the next.
 */
import { once } from 'node:events';
import type { ClientHttp2Session } from 'node:http2';
import { type Socket, connect as connectTcp } from 'node:net';
import { reportMeasurement } from '@flotilla/base/test/support/measurements';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { connect } from '@flotilla/store-server/test/support/cluster';
import { etcdserverpb } from '@flotilla/wire';
import { framed, openSession } from './raw-calls.ts';
import { type Victim, startVictim } from './target-member.ts';

const times = 4;

/** Repeats an attack several times, checks that the member still serves, and reports its memory use. */
async function again(t: Test, victim: Victim, attack: () => Promise<void>): Promise<void> {
  const [memory, resident]: [number[], number[]] = [[], []];
  for (let time = 0; time < times; time++) {
    await attack();
    await victim.probe();
    resident.push(victim.residentMebibytes());
    memory.push(await victim.usedMebibytes());
  }
  const text = (values: readonly number[]): string => values.map((value) => value.toFixed(0)).join(', ');
  t.comment(`in use: ${text(memory)} MiB; resident: ${text(resident)} MiB`);
  const [, second = 0] = memory;
  // A busy member may not have seen all connections close yet, but what it has leaked stays.
  await until(
    'the member retains at most 8 MiB more than after the second flood',
    async () => (await victim.usedMebibytes()) - second <= 8,
  );
  reportMeasurement(t, 'resident memory of a flooded member', Math.max(...resident));
  t.strictSame(victim.bugs(), []);
}

async function openSocket(port: number, bytes: Uint8Array | string): Promise<Socket> {
  const socket = connectTcp({ host: '127.0.0.1', port });
  socket.on('error', () => socket.destroy());
  await once(socket, 'connect');
  socket.write(bytes);
  return socket;
}

const preface = 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n';
const emptySettings = Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0]);
/** An HTTP/2 frame whose header announces a longer payload than is ever sent. */
const halfFrame = Buffer.from([0, 255, 255, 0, 0, 0, 0, 0, 1, 1, 2, 3]);
const halves: readonly (Uint8Array | string)[] = [
  '',
  'P',
  preface.slice(0, 10),
  preface,
  Buffer.concat([Buffer.from(preface), emptySettings]),
  Buffer.concat([Buffer.from(preface), emptySettings, halfFrame]),
  'GET /health HTTP/1.1\r\nHost:',
  'POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nContent-Length: 1000\r\n\r\n{"key":',
  'POST /v3/kv/put HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nffffff\r\n{',
  Buffer.alloc(5000, 0xff),
];

t.test('a store member keeps serving while hundreds of connections have sent only part of a request', async (t) => {
  const victim = await startVictim(t);
  await again(t, victim, async () => {
    const sockets = await Promise.all(
      Array.from({ length: 500 }, (_, i) =>
        openSocket(i % 5 === 4 ? victim.peerPort : victim.clientPort, halves[i % halves.length] ?? ''),
      ),
    );
    await victim.probe();
    for (const socket of sockets) socket.destroy();
  });
});

t.test('a store member keeps serving beside thousands of idle streams', async (t) => {
  const victim = await startVictim(t);
  const watch = framed(
    etcdserverpb.WatchRequest.encode({
      create_request: { key: Buffer.from('idle'), range_end: Buffer.from('idlf') },
    }).finish(),
  );
  await again(t, victim, async () => {
    const sessions = await Promise.all(Array.from({ length: 20 }, () => openSession(victim.clientPort)));
    await Promise.all(sessions.map((session) => openStreams(session, watch, 150)));
    await victim.probe();
    for (const session of sessions) session.destroy();
  });
});

/**
 * Opens `count` gRPC streams. Half of them are watches, and the other half are lease keep-alive streams that never send
 * a request. Resolves when all watches have been answered.
 */
async function openStreams(session: ClientHttp2Session, watch: Uint8Array, count: number): Promise<void> {
  const answered = Array.from({ length: count }, async (_, i) => {
    const stream = session.request({
      ':method': 'POST',
      ':path': i % 2 === 0 ? '/etcdserverpb.Watch/Watch' : '/etcdserverpb.Lease/LeaseKeepAlive',
      'content-type': 'application/grpc',
      te: 'trailers',
    });
    stream.on('error', () => undefined);
    stream.resume();
    if (i % 2 !== 0) return;
    stream.write(watch);
    // It is equally acceptable for the member to refuse the stream.
    await Promise.race([once(stream, 'response'), once(stream, 'close')]);
  });
  await Promise.all(answered);
}

t.test('a store member keeps serving while clients request large responses and never read them', async (t) => {
  const victim = await startVictim(t);
  const client = connect(victim.plan.endpoints[0] ?? '');
  t.teardown(async () => client.close());
  const value = Buffer.alloc(200_000, 'v');
  for (let i = 0; i < 40; i++) await client.kv.Put({ key: Buffer.from(`large/${i}`), value });
  const everything = framed(
    etcdserverpb.RangeRequest.encode({ key: Buffer.from('large/'), range_end: Buffer.from('large0') }).finish(),
  );
  const watch = framed(
    etcdserverpb.WatchRequest.encode({
      create_request: { key: Buffer.from('large/'), range_end: Buffer.from('large0'), start_revision: 1 },
    }).finish(),
  );
  await again(t, victim, async () => {
    const sessions = await Promise.all(Array.from({ length: 20 }, () => openSession(victim.clientPort)));
    for (const session of sessions) {
      for (const [path, request] of [
        ['/etcdserverpb.KV/Range', everything],
        ['/etcdserverpb.KV/RangeStream', everything],
        ['/etcdserverpb.Watch/Watch', watch],
        ['/etcdserverpb.Maintenance/Snapshot', framed(Buffer.alloc(0))],
      ] as const) {
        const stream = session.request({
          ':method': 'POST',
          ':path': path,
          'content-type': 'application/grpc',
          te: 'trailers',
        });
        stream.on('error', () => undefined);
        // The client never reads this stream, so the member can send only as much as the HTTP/2 flow control windows
        // allow.
        stream.write(request);
      }
    }
    for (let i = 0; i < 20; i++) await client.kv.Put({ key: Buffer.from(`large/${i}`), value: Buffer.from('small') });
    await victim.probe();
    t.comment(`resident while they are there: ${victim.residentMebibytes().toFixed(0)} MiB`);
    for (const session of sessions) session.destroy();
  });
});
