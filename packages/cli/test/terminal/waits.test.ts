/** Tests the "still waiting" lines that a command prints, and the `--timeout` flag. */
import { failure, flotilla, start } from '../support/flotilla.ts';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type AddressInfo, type Socket, createServer } from 'node:net';
import { join } from 'node:path';
import { createManualClock } from '@flotilla/base';
import type { Command } from 'commander';
import t, { type Test } from 'tap';

const { createProgram } = await import('../../dist/program.js');
const { createCommandWaits } = await import('../../dist/terminal/waits.js');

void t.test(
  'a waiting command prints what it is waiting for after 5 s, again when the reason changes, and otherwise every 30 s',
  async (t) => {
    const [clock, lines] = [createManualClock(), [] as string[]];
    const waits = createCommandWaits(clock);
    waits.printWith((line) => void lines.push(line));
    let missing = 'no leader';
    const hide = waits.show(() => missing);
    await clock.advance(36_000);
    missing = 'no node';
    await clock.advance(4_000);
    const hideInner = waits.show(() => 'no answer');
    await clock.advance(31_000);
    hideInner();
    hide();
    t.strictSame(lines, [
      'still waiting after 5 s: no leader',
      'still waiting after 35 s: no leader',
      'still waiting after 40 s: no node',
      'still waiting after 5 s: no answer',
    ]);
    t.equal(clock.pending, 0);
  },
);

void t.test(
  'when --timeout expires, the error names what the command was waiting for, and a canceled timeout never fires',
  async (t) => {
    const clock = createManualClock();
    const [late, done] = [createCommandWaits(clock), createCommandWaits(clock)];
    for (const waits of [late, done]) waits.startTimeout(2_000);
    late.show(() => 'no leader');
    done.cancelTimeout();
    t.strictSame([late.hasTimeout, done.hasTimeout], [true, false]);
    await clock.advance(2_000);
    t.match(late.timedOut.reason, { code: 'TIMED_OUT', message: 'timed out after 2 s: no leader' });
    t.strictSame([late.hasTimeout, done.timedOut.aborted], [false, false]);
  },
);

void t.test(
  "if one wait is nested in another, the --timeout error gives the inner wait's reason only if that wait has lasted at least 5 s",
  async (t) => {
    for (const [innerMs, expected] of [
      [1_000, 'no node'],
      [6_000, 'no answer'],
    ] as const) {
      const clock = createManualClock();
      const waits = createCommandWaits(clock);
      waits.printWith(() => undefined);
      waits.startTimeout(20_000);
      waits.show(() => 'no node');
      await clock.advance(20_000 - innerMs);
      waits.show(() => 'no answer');
      await clock.advance(innerMs);
      t.match(waits.timedOut.reason, { message: `timed out after 20 s: ${expected}` });
    }
  },
);

void t.test('only commands that never wait, or that run until they are stopped, lack a --timeout flag', async (t) => {
  const lacking = (command: Command, path: string): readonly string[] => {
    if (command.commands.length > 0) return command.commands.flatMap((one) => lacking(one, `${path} ${one.name()}`));
    return command.options.some(({ long }) => long === '--timeout') ? [] : [path.trim()];
  };
  const paths = lacking(await createProgram({ screen: {}, env: {} } as never), '');
  t.strictSame(
    paths.filter((path) =>
      /^(up|down|destroy|init|join|leave|restore|recover|node|token|backup|volume|image|addons|apply|delete|status)\b/.test(
        path,
      ),
    ),
    [],
  );
  t.strictSame(paths.filter((path) => /^(compose|clusters) /.test(path)).toSorted(), [
    'clusters agent',
    ...['config', 'convert', 'events', 'exec', 'logs', 'run', 'version', 'watch'].map((one) => `compose ${one}`),
  ]);
  t.match(await flotilla('get pods --timeout 0'), { code: 1, stderr: /Give a duration above 0/ });
});

/** Starts a server that accepts connections and never responds, and writes a kubeconfig for it. */
async function startSilentServer(t: Test) {
  const sockets: Socket[] = [];
  const server = createServer((socket) => void sockets.push(socket.resume())).listen(0, '127.0.0.1');
  t.teardown(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  await once(server, 'listening');
  const kubeconfig = join(t.testdir(), 'kubeconfig');
  const cluster = { server: `http://127.0.0.1:${(server.address() as AddressInfo).port}` };
  writeFileSync(
    kubeconfig,
    JSON.stringify({
      clusters: [{ name: 'a', cluster }],
      users: [{ name: 'a', user: { token: 'a' } }],
      contexts: [{ name: 'a', context: { cluster: 'a', user: 'a' } }],
      'current-context': 'a',
    }),
  );
  return { server, kubeconfig };
}

void t.test(
  'commands fail when --timeout expires if the API server accepts connections but never responds',
  async (t) => {
    const { kubeconfig } = await startSilentServer(t);
    for (const line of [
      'get pods',
      'token create',
      'addons enable compose',
      'volume list',
      'node remove a',
      'clusters list',
    ]) {
      const args = [...line.split(' '), '--kubeconfig', kubeconfig, '--timeout', '300ms'];
      t.match(await failure(args), /^timed out after 0\.3 s: /, line);
    }
  },
);

void t.test(
  'the first Ctrl-C ends a command that has nothing to clean up, although the server is silent',
  async (t) => {
    const { server, kubeconfig } = await startSilentServer(t);
    const file = join(t.testdirName, 'compose.yaml');
    writeFileSync(file, 'name: shop\nservices: { web: { image: web } }');
    const compose = ['ps', 'top', 'images', 'port web 80', 'logs'].map((words) => `compose -f FILE ${words}`);
    for (const line of ['get pods', 'delete pod a', 'logs a', 'url', 'token list', 'clusters list', ...compose]) {
      const words = line.split(' ').map((word) => (word === 'FILE' ? file : word));
      const command = start([...words, '--kubeconfig', kubeconfig]);
      await once(server, 'connection');
      t.equal((await command.pressCtrlC()).code, 130, line);
    }
  },
);
