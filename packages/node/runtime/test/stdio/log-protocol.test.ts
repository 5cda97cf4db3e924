/**
 * Tests both sides of the log protocol: the real log process, reading from FIFOs that the test writes to, and
 * `LogClient`, connected to a socket that the test serves.
 */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, mkdirSync, readFileSync, readSync, rmSync, writeFileSync, writeSync } from 'node:fs';
import { type Socket, createServer } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { until } from '@flotilla/base/test/support/until';
import t, { type Test } from 'tap';
import { createManualClock, systemClock } from '@flotilla/base';
import { closedLogFiles } from '@flotilla/cri';
import { LogClient } from '../../dist/stdio/log-client.js';
import type { LogRequest } from '../../dist/stdio/log-protocol.js';
import { PipePool, openReader, openWriter, pathOfPipe } from '../../dist/stdio/pipes.js';
import {
  directoryWith,
  keepAlive,
  onLinux,
  openDescriptors,
  permissions,
  recordingLogger,
} from '../support/fixtures.ts';
import { logTexts } from '../support/runtime-bench.ts';

const limits = { logMaxBytes: 1 << 20, logMaxFiles: 3 };
/** The bytes that a log entry adds to its text: the timestamp, the stream name, the tag and the newline. */
const overhead = 41;

function openLogs(t: Test) {
  keepAlive(t);
  const directory = directoryWith(t);
  const { logger, lines } = recordingLogger();
  const client = new LogClient({ directory, clock: systemClock, logger });
  t.teardown(() => client.close());
  const open = async (id: string, more = {}) => {
    const [stdin = '', stdout = '', stderr = '', logPath = ''] = ['in', 'out', 'err', 'log'].map((name) =>
      join(directory, `${id}.${name}`),
    );
    execFileSync('mkfifo', [stdin, stdout, stderr]);
    const readers = [stdin, stdout, stderr].map(openReader);
    const writers = { stdout: openWriter(stdout), stderr: openWriter(stderr) };
    t.teardown(() => [...readers, ...Object.values(writers)].forEach((fd) => closeSync(fd)));
    const request = { id, logPath, limits: { ...limits, ...more }, pipes: { stdin, stdout, stderr } };
    client.open(request);
    let heard = '';
    await client.follow(id, (stream, bytes) => (heard += `${stream}:${bytes.toString()}`));
    return {
      request,
      logPath,
      /** Writes text to the container's output pipe, and resolves when the log process has read it. */
      async write(text: string, stream: keyof typeof writers = 'stdout'): Promise<void> {
        heard = '';
        writeSync(writers[stream], text);
        await until(() => heard.replaceAll(`${stream}:`, '') === text);
      },
      writeUnheard: (text: string) => writeSync(writers.stdout, text),
      isStdinOpen(): boolean {
        try {
          return readSync(readers[0] ?? -1, Buffer.alloc(1)) > 0;
        } catch {
          // The read fails with EAGAIN if the pipe is empty but still has a writer, which means that stdin is open.
          return true;
        }
      },
    };
  };
  return { directory, client, lines, open };
}

t.test('the log process handles the requests of a LogClient', async (t) => {
  const { directory, client, lines, open } = openLogs(t);
  const entries = (path: string) =>
    readFileSync(path, 'latin1').replaceAll(/^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9}Z /gm, '');

  await t.test(
    'the log process joins partial writes into lines for each stream, and splits only lines longer than 16 KiB',
    async (t) => {
      const { writeUnheard, logPath, request } = await open('parts');
      client.open(request);
      await client.follow('parts', () => undefined);
      const full = 'x'.repeat(16_384);
      writeUnheard(`${full}\n${full}y\nlast`);
      await client.finish('parts');
      t.equal(entries(logPath), `stdout F ${full}\nstdout P ${full}\nstdout F y\nstdout P last\n`);
      const streams = await open('streams');
      await streams.write('o');
      await streams.write('e\n', 'stderr');
      await streams.write('ä\n');
      t.equal(entries(streams.logPath), 'stderr F e\nstdout F o\xc3\xa4\n');
      t.strictSame([permissions(join(directory, 'log.sock')), permissions(logPath)], ['700', '640']);
    },
  );

  await t.test(
    'the log process rotates a file before it would exceed its limit, and keeps only the newest files',
    async (t) => {
      const { write, logPath } = await open('rotated', { logMaxBytes: 2 * (overhead + 1) });
      const long = 'z'.repeat(100);
      const files = () => [...closedLogFiles(logPath), logPath].map(logTexts);
      for (const line of [long, 'a', 'b']) await write(`${line}\n`);
      t.strictSame(files(), [[long], ['a', 'b']]);
      for (const line of ['c', 'dd', 'e']) await write(`${line}\n`);
      t.strictSame(files(), [['c'], ['dd'], ['e']]);
      t.match(closedLogFiles(logPath), [/\.log\.2\d{7}-\d{6}\.\d{3}$/]);
    },
  );

  await t.test(
    'the log process warns only once about consecutive write failures, and ends a truncated log entry with a newline when writing resumes',
    async (t) => {
      const { write, logPath } = await open('failing', { logMaxBytes: 100 });
      mkdirSync(logPath);
      for (const line of ['lost', 'lost too']) await write(`${line}\n`);
      const warning = ['warn', 'failed to write a container log', { log: logPath, reason: 'EISDIR' }];
      t.match(lines.splice(0), Object.assign([warning], { length: 1 }));
      rmSync(logPath, { recursive: true });
      writeFileSync(logPath, 'cut');
      await write('back\n');
      const gap =
        'stdout F [flotilla] Lines are missing here: the log could not be written, because of a file system error.';
      t.equal(entries(logPath), `cut\n${gap}\nstdout F back\n`);
      rmSync(logPath);
      await write(`${'x'.repeat(100)}\n`);
      t.equal(lines.splice(0).length, 1, 'the rotation fails');
      writeFileSync(logPath, 'whole\n');
      await write('again\n');
      t.equal(entries(logPath), `whole\n${gap}\nstdout F again\n`);
    },
  );

  await t.test("the log process holds a container's stdin open until it receives close-stdin or finish", async (t) => {
    const [closed, finished] = [await open('closed'), await open('finished')];
    await client.closeStdin('closed');
    t.strictSame([closed.isStdinOpen(), finished.isStdinOpen()], [false, true]);
    await closed.write('still logged\n');
    await client.finish('finished');
    t.equal(finished.isStdinOpen(), false);
    for (const id of ['closed', 'unknown'])
      await Promise.all([
        client.closeStdin(id),
        client.finish(id),
        client.follow(id, () => undefined).then((end) => end()),
      ]);
    t.strictSame(lines, []);
  });

  await t.test("the log process reports an error if a container's pipes no longer exist", async (t) => {
    client.open({ id: 'gone', logPath: 'gone.log', limits, pipes: { stdout: '/missing', stderr: '/missing' } });
    await client.finish('gone');
    t.match(lines, [['warn', 'failed to write a container log', { log: 'gone.log', reason: 'ENOENT' }]]);
  });
});

/** Creates a `LogClient` that connects to a fake log process, whose requests and replies the test controls. */
async function openClient(t: Test) {
  const [directory, clock, { logger, lines }] = [directoryWith(t), createManualClock(), recordingLogger()];
  const [sockets, requests]: [Socket[], LogRequest[]] = [[], []];
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    sockets.push(socket);
    createInterface(socket).on('line', (line) => requests.push(JSON.parse(line) as LogRequest));
  });
  await once(server.listen(join(directory, 'log.sock')), 'listening');
  t.teardown(() => void [server.close(), sockets.map((socket) => socket.destroy())]);
  const client = new LogClient({ directory, clock, logger });
  const received = (count: number) => until(() => requests.length >= count && requests.splice(0));
  return { client, clock, lines, sockets, received, reply: (text: string) => sockets.at(-1)?.write(text) };
}

const log = { id: 'c1', logPath: '0.log', limits, pipes: { stdin: 'in', stdout: 'out', stderr: 'err' } };
const synced = (sequence: number): string => `{"type":"synced","sequence":${sequence}}\n`;

t.test(
  'after a reconnect, LogClient resends its open logs, its subscriptions and its unanswered requests',
  async (t) => {
    const { client, clock, lines, sockets, received, reply } = await openClient(t);
    for (const id of ['c1', 'c2', 'c3']) client.open({ ...log, id });
    const heard: string[] = [];
    const follow = (name: string) =>
      client.follow('c1', (stream, bytes) => heard.push(`${name} ${stream} ${bytes.toString()}`));
    await received(3);
    const calls = Promise.all([follow('a'), follow('b'), client.finish('c3')]);
    await received(6);
    reply(`${synced(1)}${synced(2)}${synced(99)}${synced(3)}{"type":"output","id":"c1",`);
    const [leaveA, leaveB] = await calls;
    leaveA();
    reply('"stream":"stderr","base64":"aGk="}\n{"type":"output","id":"c3","stream":"stdout","base64":""}\n');
    t.strictSame(await until(() => heard.length > 0 && heard), ['b stderr hi']);

    const closing = client.closeStdin('c2');
    const unanswered = [
      { type: 'close-stdin', id: 'c2' },
      { type: 'sync', sequence: 4 },
    ];
    t.strictSame(await received(2), unanswered);
    sockets[0]?.destroy();
    await until(() => lines.length > 0);
    await clock.advance(200);
    const withoutStdin = { type: 'open', ...log, id: 'c2', pipes: { stdout: 'out', stderr: 'err' } };
    t.strictSame(await received(5), [
      { type: 'open', ...log },
      { type: 'follow', id: 'c1' },
      withoutStdin,
      ...unanswered,
    ]);
    reply(synced(4));
    await closing;
    leaveB();
    leaveB();
    const [finishing, closed] = [client.finish('c1'), client.close()];
    t.match(await received(3), [{ type: 'unfollow', id: 'c1' }, { type: 'finish' }, { type: 'sync' }]);
    await until(() => sockets[1]?.readableEnded);
    sockets[1]?.end();
    await Promise.all([closed, finishing, client.finish('c2')]);
    t.strictSame([lines, clock.pending], [[['warn', 'the log process exited; restarting it']], 0]);
  },
);

t.test('LogClient stops waiting for a hung log process after 20 s', async (t) => {
  const { client, clock, lines, received } = await openClient(t);
  const finishing = client.finish('c1');
  await received(2);
  await clock.advance(19_999);
  t.strictSame(lines, []);
  await clock.advance(1);
  await Promise.all([finishing, client.close(), clock.advance(20_000)]);
  t.strictSame(
    lines,
    [1, 2].map(() => ['warn', 'the log process is stuck']),
  );
});

t.test('LogClient retries every 2 s if the log process cannot be started', async (t) => {
  const [clock, { logger, lines }] = [createManualClock(), recordingLogger()];
  t.intercept(process, 'execPath', { value: '/missing/node' });
  const client = new LogClient({ directory: directoryWith(t), clock, logger });
  client.open(log);
  await until(() => clock.pending, { equals: 1 });
  await clock.advance(1999);
  t.match(
    lines.splice(0),
    Object.assign([['error', 'failed to start the log process', { reason: 'ENOENT' }]], { length: 1 }),
  );
  await clock.advance(1);
  await until(() => lines.length, { equals: 1 });
  await client.close();
});

t.test(
  'PipePool hands out distinct pipes that have no open writer, and leaks no file descriptor when the pool is closed',
  onLinux,
  async (t) => {
    const count = (): number => openDescriptors().filter((target) => target.startsWith('pipe:')).length;
    const [before, pool] = [count(), new PipePool()];
    const taken = (await Promise.all([pool.take(20), pool.take(4)])).flat();
    t.strictSame([new Set(taken).size, count() - before], [24, 24]);
    t.strictSame(
      new Set(taken.map((fd) => `${permissions(pathOfPipe(fd))} ${readSync(fd, Buffer.alloc(1))}`)),
      new Set(['666 0']),
    );
    for (const fd of taken) closeSync(fd);
    const late = pool.take(1);
    pool.close();
    await t.rejects(late, { code: 'PIPE_FAILED', message: 'the runtime is closed' });
    t.equal(count(), before);
  },
);
