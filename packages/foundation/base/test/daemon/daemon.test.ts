/** Tests the deadlines of a daemon's process and its messages, with simulated signals and a manual clock. */
import { EventEmitter } from 'node:events';
import { chmodSync } from 'node:fs';
import { createManualClock, systemClock } from '@flotilla/base';
import { until } from '../support/until.ts';
import { createDirectory, override } from '../support/bench.ts';
import t, { type Test } from 'tap';
import { type Daemon, runDaemon } from '@flotilla/base/daemon';

const never = new Promise<never>(() => undefined);
const idle = { stopped: never, close: () => Promise.resolve() };

function simulateProcess(t: Test, env: NodeJS.ProcessEnv = {}) {
  const [clock, events, output] = [createManualClock(), new EventEmitter(), [] as string[]];
  override(t, systemClock, 'after', clock.after);
  override(t, process, 'env', env);
  override(t, process, 'send', undefined);
  for (const name of ['on', 'once'] as const) override(t, process, name, events[name].bind(events));
  for (const name of ['stdout', 'stderr']) override(t, process, name, { write: (text: string) => output.push(text) });
  const run = (daemon: Partial<Daemon>, ...argv: string[]) =>
    runDaemon('toy', { flags: {}, start: async () => idle, ...daemon }, argv);
  return { clock, events, output, run };
}

for (const [title, start, event, expected] of [
  ['exits at once on SIGINT', async () => idle, 'SIGINT', [0, 0]],
  ['exits at once when its supervisor is gone', async () => idle, 'disconnect', [0, 0]],
  ['gives up a hung start 5 s after SIGTERM', () => never, 'SIGTERM', [0, 5_000]],
  [
    'gives up a hung close 5 s after its shutdown period',
    async () => ({ ...idle, close: () => never, shutdownMs: 2_000 }),
    'SIGTERM',
    [1, 7_000, 'flotilla toy: not closed after 7000 ms; exiting anyway\n'],
  ],
  [
    'that cannot become ready fails after 5 s, whatever unknown message it gets',
    async () => ({ ...idle, ready: Promise.reject(new Error('denied')) }),
    'message',
    [1, 5_000, 'flotilla toy: stopped by a failure: denied\n'],
  ],
] as const)
  void t.test(`a daemon ${title}`, async (t) => {
    const { clock, events, output, run } = simulateProcess(t);
    const ended = run({ start }).then((code) => [code, clock.monotonicMs(), ...output]);
    await clock.advance(0);
    events.emit(event, { type: 'unknown' });
    t.strictSame(await Promise.race([ended, clock.advance(10_000)]), expected);
  });

void t.test("a daemon that has a version prints it for each of etcd's spellings of --version", async (t) => {
  const { output, run } = simulateProcess(t);
  for (const flag of ['--version', '-version', '--version=true'])
    t.strictSame([await run({ version: 'v1' }, '--other', flag), ...output.splice(0)], [0, 'v1\n'], flag);
  for (const flag of ['--version=false', '--min-version']) t.equal(await run({ version: 'v1' }, flag), 1, flag);
  t.equal(await run({}, '--version'), 1);
});

void t.test("a bug in a daemon's start is thrown instead of being printed as advice", async (t) => {
  await t.rejects(simulateProcess(t).run({ start: () => Promise.reject(new TypeError('bug')) }), TypeError);
});

for (const [code, expected] of [
  [0, []],
  [1, ['flotilla: systemd-notify failed (--ready); if the unit does not become active, set Type=exec\n']],
] as const)
  void t.test(`a daemon under systemd keeps running after systemd-notify exits with ${code}`, async (t) => {
    const PATH = createDirectory(t, { 'systemd-notify': `#!/bin/sh\necho "$@" >&2\nexit ${code}` });
    chmodSync(`${PATH}/systemd-notify`, 0o755);
    const { events, output, run } = simulateProcess(t, { PATH, NOTIFY_SOCKET: `${PATH}/socket` });
    let isTuned = false;
    const running = run({ tuneProcess: () => void (isTuned = true) });
    await until(() => isTuned);
    events.emit('SIGTERM');
    t.strictSame([await running, output], [0, expected]);
  });
