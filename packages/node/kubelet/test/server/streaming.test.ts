/**
 * Tests the kubelet's exec, attach and port-forward endpoints over WebSocket and SPDY, including clients that
 * misbehave.
 */
import { once } from 'node:events';
import { request } from 'node:https';
import { text } from 'node:stream/consumers';
import { Duplex, PassThrough, Readable } from 'node:stream';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t from 'tap';
import { WebSocket } from 'ws';
import { createManualClock } from '@flotilla/base';
import { spdySession, type SpdySession } from '@flotilla/wire/spdy';
import { joinProgram } from '../../dist/server/streaming/command-channels.js';
import { forwardOverSpdy } from '../../dist/server/streaming/port-forward.js';
import { testCertificates } from '@flotilla/oci/test/support/certificates';
import { isReady, main, openKubelet, sh, type KubeletBench } from '../support/kubelet-bench.ts';

const certificates = await testCertificates();
const identity = { ca: certificates.ca, ...certificates.client };

interface Outcome {
  readonly stdout: string;
  readonly stderr: string;
  readonly status: unknown;
}

function query(command: readonly string[], streams: readonly string[]): string {
  return new URLSearchParams([
    ...command.map((word): [string, string] => ['command', word]),
    ...streams.map((name): [string, string] => [name, '1']),
  ]).toString();
}

async function overWebSocket(bench: KubeletBench, path: string, input: string): Promise<Outcome> {
  const socket = new WebSocket(`wss://127.0.0.1:${bench.kubelet.port}${path}`, ['v5.channel.k8s.io'], identity);
  const channels = ['', '', '', ''];
  socket.on('message', (data: Buffer) => (channels[data[0] ?? 0] += data.toString('utf8', 1)));
  await once(socket, 'open');
  socket.send(Buffer.concat([Buffer.of(0), Buffer.from(input)]));
  socket.send(Buffer.of(255, 0));
  await once(socket, 'close');
  const [, stdout = '', stderr = '', status = ''] = channels;
  return { stdout, stderr, status: JSON.parse(status) as unknown };
}

async function upgradeToSpdy(bench: KubeletBench, path: string, protocol: string): Promise<Duplex> {
  const headers = { connection: 'Upgrade', upgrade: 'SPDY/3.1', 'x-stream-protocol-version': protocol };
  const options = {
    host: '127.0.0.1',
    port: bench.kubelet.port,
    method: 'POST',
    path,
    headers,
    agent: false,
    ...identity,
  };
  const call = request(options).end();
  const [, socket] = (await once(call, 'upgrade')) as [unknown, Duplex];
  return socket;
}

async function connectSpdy(bench: KubeletBench, path: string, protocol: string): Promise<SpdySession> {
  return spdySession(await upgradeToSpdy(bench, path, protocol));
}

async function overSpdy(bench: KubeletBench, path: string, input: string): Promise<Outcome> {
  const session = await connectSpdy(bench, path, 'v4.channel.k8s.io');
  const open = (name: string) => session.open(new Map([['streamtype', name]]));
  const [error, stdin, stdout, stderr] = [
    await open('error'),
    await open('stdin'),
    await open('stdout'),
    await open('stderr'),
  ];
  stdin.end(input);
  const [status, output, errors] = await Promise.all([text(error), text(stdout), text(stderr)]);
  session.close();
  return { stdout: output, stderr: errors, status: JSON.parse(status) as unknown };
}

t.test('the kubelet serves exec, attach and port-forward for a running pod', async (t) => {
  const bench = await openKubelet(t);
  const echoPort = await reservePort();
  const server = `require('net').createServer((s) => s.pipe(s)).listen(${echoPort}); process.stdin.pipe(process.stdout)`;
  await bench.createPod('open', {
    containers: [
      main(['node', '-e', server], {
        stdin: true,
        readinessProbe: { tcpSocket: { port: echoPort }, periodSeconds: 1 },
      }),
    ],
  });
  await bench.podUntil('open', isReady);

  for (const [name, connect] of Object.entries({ websockets: overWebSocket, SPDY: overSpdy })) {
    const large = 'x'.repeat(300_000);
    const streams = query(sh('cat; echo problem >&2; exit 7'), ['input', 'output', 'error']);
    const outcome = await connect(bench, `/exec/default/open/main?${streams}`, large);
    t.equal(outcome.stdout, large, name);
    t.equal(outcome.stderr, 'problem\n', name);
    t.match(outcome.status, { status: 'Failure', reason: 'NonZeroExitCode', details: { causes: [{ message: '7' }] } });
  }

  const visitor = new WebSocket(
    `wss://127.0.0.1:${bench.kubelet.port}/attach/default/open/main?${query([], ['input', 'output'])}`,
    ['v5.channel.k8s.io'],
    identity,
  );
  await once(visitor, 'open');
  const heard = new Promise((resolve) => {
    visitor.on('message', (data: Buffer) => data.toString('utf8', 1) === 'echo\n' && resolve(true));
  });
  visitor.send(Buffer.concat([Buffer.of(0), Buffer.from('echo\n')]));
  t.ok(await heard);
  visitor.close();

  const session = await connectSpdy(bench, '/portForward/default/open', 'portforward.k8s.io');
  const port = { port: String(echoPort), requestid: '1' };
  const errors = await session.open(new Map(Object.entries({ ...port, streamtype: 'error' })));
  const data = await session.open(new Map(Object.entries({ ...port, streamtype: 'data' })));
  errors.end();
  data.end('there and back');
  t.same(await Promise.all([text(data), text(errors)]), ['there and back', '']);
  session.close();

  const refused = await once(
    new WebSocket(`wss://127.0.0.1:${bench.kubelet.port}/exec/default/open/other?command=x`, identity),
    'error',
  );
  t.match(refused[0], { message: /404/ });
});

t.test('the kubelet keeps serving exec after a client disconnects while its command is running', async (t) => {
  const bench = await openKubelet(t);
  await bench.createPod('busy', { terminationGracePeriodSeconds: 0, containers: [main(sh('exec sleep 3600'))] });
  await bench.podUntil('busy', isReady);
  const command = query(sh('echo begun; exec sleep 3600'), ['output', 'error']);
  const path = `/exec/default/busy/main?${command}`;
  const socket = new WebSocket(`wss://127.0.0.1:${bench.kubelet.port}${path}`, ['v5.channel.k8s.io'], identity);
  await new Promise((resolve) => {
    socket.on('message', (data: Buffer) => data.toString('utf8', 1) === 'begun\n' && resolve(true));
  });
  socket.terminate();
  const streams = query(sh('echo served'), ['output']);
  t.equal((await overWebSocket(bench, `/exec/default/busy/main?${streams}`, '')).stdout, 'served\n');
});

/** Builds a SPDY data frame. Its header may declare a greater `length` than the bytes that follow. */
function dataFrame(streamId: number, { isLast = false, bytes = '', length = bytes.length }: FrameParts): Buffer {
  const head = Buffer.alloc(8);
  head.writeUInt32BE(streamId);
  head.writeUInt32BE((isLast ? 1 << 24 : 0) | length, 4);
  return Buffer.concat([head, Buffer.from(bytes)]);
}

interface FrameParts {
  readonly isLast?: boolean;
  readonly bytes?: string;
  readonly length?: number;
}

t.test('the kubelet keeps serving exec after clients send unusual or invalid streaming requests', async (t) => {
  const bench = await openKubelet(t);
  await bench.createPod('idle', { terminationGracePeriodSeconds: 0, containers: [main(sh('exec sleep 3600'))] });
  await bench.podUntil('idle', isReady);
  const urlOf = (path: string): string => `wss://127.0.0.1:${bench.kubelet.port}${path}`;
  const exec = (program: string, streams: readonly string[]): string =>
    `/exec/default/idle/main?${query(sh(program), streams)}`;
  /**
   * Opens a SPDY connection with the named streams, and returns the raw socket too. The streams get the IDs 1, 3, 5 and
   * so on.
   */
  const overRawSpdy = async (path: string, protocol: string, names: readonly string[]) => {
    const socket = await upgradeToSpdy(bench, path, protocol);
    const session = spdySession(socket);
    t.teardown(() => socket.destroy());
    const streams = [];
    for (const name of names) streams.push(await session.open(new Map([['streamtype', name]])));
    return { socket, streams };
  };

  await t.test(
    "port-forward accepts kubectl's tunneling subprotocol, although its name is not a valid HTTP token",
    async (t) => {
      const protocol = 'SPDY/3.1+portforward.k8s.io';
      const headers = { 'sec-websocket-protocol': protocol };
      const socket = new WebSocket(urlOf('/portForward/default/idle'), { ...identity, headers });
      socket.on('upgrade', (response) => {
        t.equal(response.headers['sec-websocket-protocol'], protocol);
        delete response.headers['sec-websocket-protocol'];
      });
      await once(socket, 'open');
      socket.terminate();
    },
  );

  await t.test('port-forward rejects an out-of-range port number, or too many ports, with status 400', async (t) => {
    for (const ports of ['70000', '0', '80,'.repeat(128) + '80']) {
      const socket = new WebSocket(urlOf(`/portForward/default/idle?port=${ports}`), ['v4.channel.k8s.io'], identity);
      await t.rejects(once(socket, 'open'), { message: /400/ });
    }
  });

  await t.test('exec forwards the first bytes of a long SPDY frame without buffering the whole frame', async (t) => {
    const names = ['error', 'stdin', 'stdout'];
    const { socket, streams } = await overRawSpdy(exec('head -n 1', ['input', 'output']), 'v4.channel.k8s.io', names);
    socket.write(dataFrame(3, { bytes: 'early\n', length: 0xff_ffff }));
    t.equal(await text(streams[2] as Duplex), 'early\n');
  });

  await t.test(
    'an exec client that requests a TTY may open a stderr stream instead of the resize stream',
    needs('script'),
    async (t) => {
      const path = exec('echo served; exit 3', ['output', 'error', 'tty']);
      const { streams } = await overRawSpdy(path, 'v4.channel.k8s.io', ['error', 'stdout', 'stderr']);
      t.match(await Promise.all(streams.map((stream) => text(stream))), [/exit status 3/, /^served\r\n$/, /^$/]);
    },
  );

  await t.test(
    'exec ignores resize messages that arrive after the end of the resize stream',
    needs('script'),
    async (t) => {
      const path = exec('echo begun; read line', ['input', 'output', 'tty']);
      const { socket, streams } = await overRawSpdy(path, 'v4.channel.k8s.io', ['error', 'stdin', 'stdout', 'resize']);
      await once(streams[2] as Duplex, 'data');
      const late = [dataFrame(7, { isLast: true }), dataFrame(7, { bytes: '{}\n' }), dataFrame(3, { bytes: '\n' })];
      socket.write(Buffer.concat(late));
      t.match(await text(streams[0] as Duplex), 'Success');
    },
  );

  t.equal((await overWebSocket(bench, exec('echo served', ['output']), '')).stdout, 'served\n');
});

t.test(
  'an exec session coalesces a burst of thousands of terminal resize messages, and applies only the first and the last',
  async (t) => {
    const clock = createManualClock();
    const widths: number[] = [];
    const unused = { stdin: undefined, stdout: undefined, stderr: undefined };
    const program = {
      ...unused,
      stdout: Readable.from([]),
      resize: ({ width }: { readonly width: number }) => void widths.push(width),
      ended: Promise.resolve(0),
      leave: () => undefined,
    };
    await joinProgram(
      {
        ...unused,
        onResize(resize) {
          for (let width = 1; width <= 5000; width++) resize({ width, height: 24 });
        },
        finish: () => undefined,
        signal: new AbortController().signal,
      },
      Promise.resolve(program),
      clock,
    );
    await clock.advance(1000);
    t.same(widths, [1, 5000]);
  },
);

t.test(
  'SPDY port-forward closes a connection with too many open streams, and does not count closed streams',
  async (t) => {
    const [there, back] = [new PassThrough(), new PassThrough()];
    const client = spdySession(Duplex.from({ readable: back, writable: there }));
    const server = spdySession(Duplex.from({ readable: there, writable: back }), 8);
    const serving = forwardOverSpdy(server, () => Promise.reject(new Error('nobody listens')), createManualClock());
    const open = (streamtype: string) => client.open(new Map(Object.entries({ streamtype, port: '1' })));
    for (let i = 0; i < 12; i++) {
      const streams = [await open('error'), await open('data')];
      t.match(await Promise.all(streams.map((stream) => text(stream.end()))), [/nobody listens/, /^$/]);
    }
    for (let i = 0; i < 9; i++) await open('error');
    await t.resolves(serving);
  },
);
