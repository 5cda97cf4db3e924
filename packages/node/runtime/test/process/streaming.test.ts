/** Tests exec probes, exec and attach in the process runtime, where containers are plain host processes. */
import { getEventListeners, once } from 'node:events';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { until } from '@flotilla/base/test/support/until';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t, { type Test } from 'tap';
import { processStreaming } from '../../dist/process/process-streaming.js';
import { openContainers } from '../support/containers-bench.ts';
import { onLinux } from '../support/fixtures.ts';
import { processRuns } from '../support/runtime-bench.ts';

const sh = (script: string): readonly string[] => ['/bin/sh', '-c', script];
const nextChunk = async (stream: Readable): Promise<string> => String((await once(stream, 'data'))[0]);

async function openStreaming(t: Test) {
  // The fake cgroup has the memory and pids controllers, so no timer polls the limits and every pending timer belongs
  // to a command.
  const cgroup = {
    controllers: ['memory', 'pids'],
    limit: () => undefined,
    enter: <T>(program: T) => program,
    wasOomKilled: () => false,
    remove: () => true,
  };
  const bench = await openContainers(t, { cgroupOf: () => cgroup });
  const streaming = () =>
    processStreaming({
      containers: bench.containers,
      clock: bench.clock,
      dialPod: () => Promise.reject(new Error('unused')),
    });
  return Object.assign(bench, { streaming });
}

t.test('execSync kills a command and its children when it times out or is aborted', onLinux, async (t) => {
  const { containers, start, manual } = await openStreaming(t);
  const id = await start('exec sleep 3600');
  const probe = (script: string, timeout: number, signal?: AbortSignal) =>
    containers.execSync({ container_id: id, cmd: sh(script), timeout }, signal && { signal });
  const stop = new AbortController();
  const flood = await probe('head -c 50000 /dev/zero; head -c 90000 /dev/zero; cat; kill -9 $$', 5, stop.signal);
  t.strictSame(
    [flood.stdout.length, flood.exit_code, manual.pending, getEventListeners(stop.signal, 'abort')],
    [65_536, 137, 0, []],
  );

  const script = 'setsid sh -c ": > ready; exec sleep 3600" & wait';
  const slow = t.rejects(probe(script, 2), {
    code: 'EXEC_TIMEOUT',
    message: `command ${JSON.stringify(sh(script))} timed out after 2s`,
  });
  await until(() => existsSync(join(containers.directoryOf(id), 'root/ready')));
  await manual.advance(2000);
  await slow;
  const aborted = { code: 'EXEC_FAILED', message: 'the command was aborted' };
  const running = t.rejects(probe('sleep 3600', 60, stop.signal), aborted);
  await until(() => manual.pending, { equals: 1 });
  stop.abort();
  await running;
  await t.rejects(probe('sleep 3600', 0, stop.signal), aborted);
  await t.rejects(containers.execSync({ container_id: id, cmd: ['/missing'], timeout: 0 }), {
    code: 'EXEC_FAILED',
    message: 'ENOENT',
    cause: Error,
  });

  const leaving = probe('sleep 3600 & exit 3', 0);
  await until(() => manual.pending, { equals: 1 });
  await manual.advance(1000);
  t.equal((await leaving).exit_code, 3, 'a child that keeps the output open gets one second');
});

t.test(
  "exec forwards output from a command's background children until they go silent, and drops nothing for a slow client",
  async (t) => {
    const { streaming, start, manual } = await openStreaming(t);
    const id = await start('exec sleep 3600');
    const exec = (script: string) => streaming().exec({ container_id: id, cmd: sh(script), tty: false, stdin: false });
    const command = await exec(
      'mkfifo words; (exec 3<>words; while read -r word <&3; do echo "$word"; done) & cat; exit 4',
    );
    t.equal(command.stdin, undefined);
    let code: number | undefined;
    void command.ended.then((value) => (code = value));
    await until(() => manual.pending, { equals: 1 });
    await manual.advance(1000);
    const heard = nextChunk(command.stdout);
    await (
      await exec('echo late > words')
    ).ended;
    t.equal(await heard, 'late\n');
    await manual.advance(1000);
    t.equal(code, undefined);
    await manual.advance(1000);
    t.strictSame([await command.ended, manual.pending], [4, 0]);

    const flood = await exec('head -c 900000 /dev/zero & exit 0');
    await until(() => manual.pending === 1 && (flood.stdout as PassThrough).writableNeedDrain);
    await manual.advance(5000);
    t.equal((await text(flood.stdout)).length, 900_000);
  },
);

t.test(
  'when an exec client disconnects, a command on a terminal gets SIGHUP, and any other command only has its streams closed',
  needs('Linux', 'script'),
  async (t) => {
    const { streaming, start } = await openStreaming(t);
    const id = await start('exec sleep 3600');
    const terminal = await streaming().exec({
      container_id: id,
      cmd: sh('echo $$; exec sleep 3600'),
      tty: true,
      stdin: false,
    });
    t.strictSame([terminal.stdin, terminal.stderr], [undefined, undefined]);
    const pid = Number(await nextChunk(terminal.stdout));
    terminal.leave();
    await terminal.ended;
    await until(() => !processRuns(pid));
    const plain = await streaming().exec({
      container_id: id,
      cmd: sh('echo up; cat; exit 6'),
      tty: false,
      stdin: true,
    });
    await nextChunk(plain.stdout);
    plain.leave();
    t.equal(await plain.ended, 6);
  },
);

t.test(
  "with stdinOnce, a container's stdin closes when the first client disconnects, and stays closed after a runtime restart",
  async (t) => {
    const bench = await openStreaming(t);
    const id = await bench.start('cat; echo "input ended" >&2; exec sleep 3600', {
      stdin: true,
      stdin_once: true,
      log_path: '0.log',
    });
    const attach = (stdin: boolean) => bench.streaming().attach({ container_id: id, stdin });
    const [watcher, writer] = [await attach(false), await attach(true)];
    t.equal(watcher.stdin, undefined);
    writer.stdin?.write('one\n');
    t.equal(await nextChunk(writer.stdout), 'one\n');
    writer.leave();
    t.equal(await writer.ended, 0);
    t.equal(watcher.stderr && (await nextChunk(watcher.stderr)), 'input ended\n');
    watcher.leave();
    await until(() => existsSync(join(bench.containers.directoryOf(id), 'stdin-closed')));
    await bench.reopen();
    const late = await attach(true);
    t.equal(late.stdin, undefined);
    await bench.containers.stopContainer({ container_id: id, timeout: 0 });
    t.strictSame([await late.ended, await text(late.stdout), late.stderr && (await text(late.stderr))], [0, '', '']);
  },
);

t.test(
  "a container's terminal can be attached by one client after another, and is resized to the client's size",
  needs('Linux', 'script'),
  async (t) => {
    const { streaming, start } = await openStreaming(t);
    const script =
      'read -r word; until [ "$(stty size)" = "30 90" ]; do sleep 0.02; done; echo "sized $word" >&2; exit 5';
    const id = await start(script, { tty: true, log_path: '0.log' });
    (await streaming().attach({ container_id: id, stdin: true })).leave();
    const client = await streaming().attach({ container_id: id, stdin: true });
    t.equal(client.stderr, undefined);
    client.resize({ width: 90, height: 30 });
    client.stdin?.write('one\n');
    t.equal(await text(client.stdout), 'one\r\nsized one\r\n');
    client.leave();
  },
);

t.test(
  "without stdinOnce, the end of a client's input ends its session, and leaves the container's stdin open",
  async (t) => {
    const { streaming, start, manual } = await openStreaming(t);
    const id = await start('exec cat', { stdin: true, log_path: '0.log' });
    for (const line of ['one\n', 'two\n']) {
      const client = await streaming().attach({ container_id: id, stdin: true });
      client.stdin?.end(line);
      t.equal(await nextChunk(client.stdout), line);
      await manual.advance(1000);
      t.equal(await client.ended, 0);
    }
  },
);

t.test('if pipes cannot be reopened through /proc, containers use FIFOs and exec commands use sockets', async (t) => {
  const bench = await openStreaming(t);
  const id = await bench.create('test -p /dev/stdout && exec cat', { stdin: true, log_path: '0.log' });
  const asAnother = t.intercept(process, 'geteuid', { value: () => -1 });
  await bench.containers.startContainer({ container_id: id });
  await bench.start('exit 0');
  asAnother.restore();
  t.ok(['stdin', 'stdout', 'stderr'].every((name) => existsSync(join(bench.containers.directoryOf(id), name))));
  await bench.reopen();
  const client = await bench.streaming().attach({ container_id: id, stdin: true });
  client.stdin?.write('one\n');
  t.strictSame(await bench.logged(id), ['one']);
  client.leave();
  for (const stdin of [true, false]) {
    const onMac = t.intercept(process, 'platform', { value: 'darwin' });
    const starting = bench
      .streaming()
      .exec({ container_id: id, cmd: sh('cat; test -p /dev/stdout || echo socket'), tty: false, stdin });
    onMac.restore();
    const command = await starting;
    command.stdin?.end('in ');
    t.equal(await text(command.stdout), stdin ? 'in socket\n' : 'socket\n');
  }
});

t.test("on macOS, a container's background processes and exec commands end with it", async (t) => {
  const bench = await openStreaming(t);
  // Without the marker variable, these processes can't be found on Linux either.
  const unmarked = `env -i /bin/sh -c 'trap "" TERM; echo $$; exec /bin/sleep 600'`;
  const id = await bench.start(`${unmarked} & wait`, { log_path: '0.log' });
  const [background] = await bench.logged(id);
  const cmd = sh(`exec ${unmarked}`);
  const command = await bench.streaming().exec({ container_id: id, cmd, tty: false, stdin: false });
  const pids = [background, await nextChunk(command.stdout)].map(Number);
  t.ok(pids.every(processRuns));
  const onMac = t.intercept(process, 'platform', { value: 'darwin' });
  bench.containers.find(id).signal('SIGTERM');
  t.equal(await command.ended, 137);
  onMac.restore();
  await until(() => !pids.some(processRuns));
});

t.test('the output of a container without a log reaches an attached client', onLinux, async (t) => {
  const { containers, start, streaming } = await openStreaming(t);
  const id = await start('read line; echo "got $line"; exec sleep 3600', { log_path: '', stdin: true });
  const program = await streaming().attach({ container_id: id, stdin: true });
  program.stdin?.write('it\n');
  t.equal(await nextChunk(program.stdout), 'got it\n');
  t.equal((await containers.containerStatus({ container_id: id })).status.log_path, '');
  program.leave();
});
