/**
 * Tests exec, attach and port forwarding of the containerd runtime, against a fake server that speaks Kubernetes' SPDY
 * streaming protocols.
 */
import { once } from 'node:events';
import { type IncomingMessage, createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Duplex } from 'node:stream';
import { text } from 'node:stream/consumers';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { type SpdyStream, spdySession } from '@flotilla/wire/spdy';
import { startCriServer } from '../support/cri-server.ts';
import { collect } from '../support/fixtures.ts';

const container = { container_id: 'c1' };

async function openStreaming(t: Test) {
  const server = await startCriServer(t);
  const { streaming } = await server.open();
  const sessions: { request: IncomingMessage; items: SpdyStream[]; ended: Promise<void> }[] = [];
  const http = createServer().on('upgrade', (request: IncomingMessage, socket: Duplex) => {
    t.teardown(() => void socket.destroy());
    if (request.url !== '/token') return void socket.write('HTTP/1.1 404 Not Found\r\nContent-Length: 9\r\n\r\n');
    socket.write('HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n\r\n');
    sessions.push({ request, ...collect(spdySession(socket).streams) });
  });
  await once(http.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => void http.close());
  const url = `http://127.0.0.1:${(http.address() as AddressInfo).port}/token`;
  Object.assign(server.answers, { Exec: () => ({ url }), Attach: () => ({ url }), PortForward: () => ({ url }) });
  /**
   * Waits until the client has opened `count` streams on the latest connection, and returns the server side of that
   * connection.
   */
  const accepted = async (count: number) => {
    const { request, items, ended } = await until(() => sessions.at(-1)?.items.length === count && sessions.at(-1));
    const types = items.map(({ headers }) => headers.get('streamtype'));
    const stream = (type: string) => items[types.indexOf(type)] as SpdyStream;
    return { request, types, stream, closed: ended };
  };
  return { ...server, streaming, url, accepted };
}

t.test(
  'exec on containerd connects stdin, stdout and stderr, and closes the connection once all output has been read',
  async (t) => {
    const { streaming, accepted, requests } = await openStreaming(t);
    const command = await streaming.exec({ ...container, cmd: ['cat', '-'], tty: false, stdin: true });
    t.strictSame(requests('Exec'), [{ ...container, cmd: ['cat', '-'], stdin: true, stdout: true, stderr: true }]);
    const { request, types, stream, closed } = await accepted(4);
    t.match(request, {
      method: 'POST',
      headers: { upgrade: /^SPDY\/3\.1$/, 'x-stream-protocol-version': /^v4\.channel\.k8s\.io$/ },
    });
    t.strictSame(types, ['error', 'stdin', 'stdout', 'stderr']);
    command.resize({ width: 80, height: 24 });
    command.stdin?.end('in');
    t.equal(await text(stream('stdin')), 'in');
    stream('error').end();
    t.equal(await command.ended, 0);
    stream('stdout').end('out');
    t.equal(await text(command.stdout), 'out', 'output may come after the exit code');
    await new Promise((resolve) => void setTimeout(resolve, 5));
    stream('stderr').end('err');
    t.equal(command.stderr && (await text(command.stderr)), 'err');
    await closed;
  },
);

t.test(
  'exec with a terminal on containerd has no stderr, forwards resizes, and closes the connection when the client leaves',
  async (t) => {
    const { streaming, accepted, requests } = await openStreaming(t);
    const command = await streaming.exec({ ...container, cmd: ['top'], tty: true, stdin: false });
    t.strictSame(requests('Exec'), [{ ...container, cmd: ['top'], tty: true, stdout: true }]);
    const { types, stream, closed } = await accepted(3);
    t.strictSame([types, command.stdin, command.stderr], [['error', 'stdout', 'resize'], undefined, undefined]);
    command.resize({ width: 80, height: 24 });
    t.equal(String((await once(stream('resize'), 'data'))[0]), '{"Width":80,"Height":24}\n');
    command.leave();
    await closed;
  },
);

t.test(
  'exec on containerd takes the exit code, or the reason for a failure, from the Status on the error stream',
  async (t) => {
    const { streaming, accepted } = await openStreaming(t);
    const failure = { status: 'Failure', message: 'no such program' };
    const causes = [null, { reason: 'Other', message: '9' }, { reason: 'ExitCode', message: '42' }];
    const cases = [
      [{ status: 'Success' }, 0],
      [{ ...failure, reason: 'NonZeroExitCode', details: { causes } }, 42],
      [failure, undefined],
      [{ ...failure, details: { causes: causes.slice(0, 2) } }, undefined],
    ] as const;
    for (const [status, code] of cases) {
      const command = await streaming.exec({ ...container, cmd: ['x'], tty: false, stdin: false });
      (await accepted(3)).stream('error').end(JSON.stringify(status));
      if (code === undefined) await t.rejects(command.ended, { code: 'EXEC_FAILED', message: /^no such program$/ });
      else t.equal(await command.ended, code);
    }
  },
);

t.test('attach on containerd uses a terminal if the container was created with one', async (t) => {
  const { streaming, accepted, requests, answers } = await openStreaming(t);
  answers.ListContainers = () => ({ containers: [{ pod_sandbox_id: 'p1' }] });
  const cases = [
    [{ 'flotilla.terminal': 'true' }, { tty: true }, 'resize'],
    [{}, { stderr: true }, 'stderr'],
  ] as const;
  for (const [annotations, flags, last] of cases) {
    answers.ContainerStatus = () => ({ status: { annotations } });
    await streaming.attach({ ...container, stdin: true });
    t.strictSame(requests('Attach').at(-1), { ...container, stdin: true, stdout: true, ...flags });
    const { types, request } = await accepted(4);
    t.strictSame(
      [types, request.headers['x-stream-protocol-version']],
      [['error', 'stdin', 'stdout', last], 'v4.channel.k8s.io'],
    );
  }
  t.strictSame(requests('ContainerStatus').at(-1), container);
});

t.test(
  'port forwarding on containerd carries data in both directions, and closes the connection when the stream ends',
  async (t) => {
    const { streaming, accepted, requests } = await openStreaming(t);
    const socket = await streaming.dialPod({ pod_sandbox_id: 'p1', port: 8080 });
    t.strictSame(requests('PortForward'), [{ pod_sandbox_id: 'p1', port: [8080] }]);
    const { request, stream, closed } = await accepted(2);
    t.equal(request.headers['x-stream-protocol-version'], 'portforward.k8s.io');
    for (const streamtype of ['error', 'data'])
      t.strictSame(Object.fromEntries(stream(streamtype).headers), { port: '8080', requestid: '0', streamtype });
    await once(stream('error').resume().end(), 'end');
    socket.end('ping');
    stream('data').pipe(stream('data'));
    t.equal(await text(socket), 'ping');
    await closed;
  },
);

t.test(
  'a port-forward connection fails with the error that containerd sends, and is closed if that error message is too large',
  async (t) => {
    const { streaming, accepted } = await openStreaming(t);
    const refused = await streaming.dialPod({ pod_sandbox_id: 'p1', port: 1 });
    (await accepted(2)).stream('error').end('connection refused');
    await t.rejects(text(refused), { code: 'DIAL_FAILED', message: /^connection refused$/ });
    const flooded = await streaming.dialPod({ pod_sandbox_id: 'p1', port: 1 });
    (await accepted(2)).stream('error').write(Buffer.alloc(5 << 20));
    await once(flooded, 'close');
  },
);

t.test('exec on containerd fails if containerd no longer serves the streaming URL', async (t) => {
  const { streaming, answers, url } = await openStreaming(t);
  answers.Exec = () => ({ url: `${url}-expired` });
  await t.rejects(streaming.exec({ ...container, cmd: ['x'], tty: false, stdin: false }), {
    code: 'EXEC_FAILED',
    message: 'containerd refused the connection with 404',
  });
});
