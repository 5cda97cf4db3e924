/** Tests `execInPod`, the client of `v5.channel.k8s.io`, against a WebSocket server that acts as the API server. */
import { EventEmitter, once } from 'node:events';
import type { IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { Readable } from 'node:stream';
import type { WriteStream } from 'node:tty';
import { describeFailure } from '@flotilla/base/test/support/bench';
import { withMemoryCap } from '@flotilla/base/test/support/boundaries';
import t, { type Test } from 'tap';
import { type WebSocket, WebSocketServer } from 'ws';
import { type PodExecution, execInPod, statusMaxBytes } from '../dist/pod-exec.js';

async function exec(
  t: Test,
  serve: (socket: WebSocket, request: IncomingMessage) => void,
  more: Partial<PodExecution> = {},
  token = 'secret',
): Promise<number> {
  const server = new WebSocketServer({
    host: '127.0.0.1',
    port: 0,
    verifyClient: ({ req }, done) =>
      done(req.headers.authorization === 'Bearer secret', 403, '{"message":"forbidden"}\n'),
  });
  t.teardown(() => server.close());
  await once(server.on('connection', serve), 'listening');
  const access = { server: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, token };
  return execInPod(access, {
    namespace: 'ns',
    pod: 'web',
    command: ['ls', '-l'],
    onOutput: () => undefined,
    signal: new AbortController().signal,
    ...more,
  });
}
const reply =
  (...messages: readonly string[]) =>
  (socket: WebSocket) => {
    for (const message of messages) socket.send(Buffer.from(message));
    socket.close();
  };

void t.test(
  'execInPod separates stdout from stderr by channel, and reads the exit code from the status channel',
  async (t) => {
    const seen: unknown[] = [];
    const serve = (socket: WebSocket, { url }: IncomingMessage) => {
      seen.push(url, socket.protocol);
      reply('\x01out', '\x02err', '\x03{"status":', '\x03"Success"}')(socket);
    };
    t.equal(
      await exec(t, serve, {
        onStart: () => seen.push('start'),
        onOutput: (bytes, stream) => void seen.push(`${stream} ${bytes.toString()}`),
      }),
      0,
    );
    t.strictSame(seen, [
      '/api/v1/namespaces/ns/pods/web/exec?stdin=false&stdout=true&stderr=true&tty=false&command=ls&command=-l',
      'v5.channel.k8s.io',
      'start',
      'stdout out',
      'stderr err',
    ]);
    t.equal(
      await exec(
        t,
        reply('\x03{"details":{"causes":[{"reason":"x","message":"1"},{"reason":"ExitCode","message":"7"}]}}'),
      ),
      7,
    );
  },
);

void t.test('execInPod sends stdin, the end of stdin, and each change of the terminal size', async (t) => {
  const [terminal, seen] = [Object.assign(new EventEmitter(), { columns: 80, rows: 24 }), [] as unknown[]];
  const serve = (socket: WebSocket, { url }: IncomingMessage) => {
    seen.push(url?.split('?')[1]);
    socket.on('message', (message: Buffer) => {
      if (seen.push(message.toString('latin1')) === 4) Object.assign(terminal, { rows: 25 }).emit('resize');
      if (seen.length === 5) reply('\x03{"status":"Success"}')(socket);
    });
  };
  await exec(t, serve, {
    container: 'c',
    command: [],
    stdin: Readable.from([Buffer.from('in')]),
    terminal: terminal as WriteStream,
  });
  t.strictSame(seen, [
    'stdin=true&stdout=true&stderr=false&tty=true&container=c',
    '\x04{"Width":80,"Height":24}',
    '\x00in',
    '\xff\x00',
    '\x04{"Width":80,"Height":25}',
  ]);
  t.equal(terminal.listenerCount('resize'), 0);
});

void t.test(
  'execInPod throws EXEC_FAILED if the command could not run, and EXEC_UNREACHABLE if the container was not reached',
  async (t) => {
    t.equal(
      await describeFailure(exec(t, reply('\x03{"message":"no such file","details":{}}'))),
      'EXEC_FAILED: exec in web: no such file',
    );
    t.equal(await describeFailure(exec(t, reply('\x03plain {text}\n'))), 'EXEC_FAILED: exec in web: plain {text}');
    t.equal(await describeFailure(exec(t, reply())), 'EXEC_UNREACHABLE: exec in web: the connection was lost');
    t.equal(await describeFailure(exec(t, reply(), {}, 'wrong')), 'EXEC_UNREACHABLE: exec in web: forbidden');
    t.equal(
      await describeFailure(exec(t, reply(`\x03${'x'.repeat(statusMaxBytes + 1)}`))),
      'EXEC_UNREACHABLE: exec in web: the status of the command is too large',
    );
  },
);

void t.test(
  'execInPod accepts an exit status of 4 MiB, and no more',
  withMemoryCap(async (t) => {
    const withStatus = (bytes: number) => exec(t, reply(`\x03${'{"status":"Success"}'.padEnd(bytes)}`));
    t.equal(await withStatus(4 << 20), 0);
    await t.rejects(withStatus((4 << 20) + 1), { message: /too large/ });
  }),
);
