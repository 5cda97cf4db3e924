/**
 * Tests when a supervised process is restarted. The child processes are shell scripts that write their messages
 * directly to the IPC channel.
 */
import { mkdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { createManualClock, systemRandomness } from '@flotilla/base';
import { until } from '../support/until.ts';
import { createDirectory, describeFailure, override } from '../support/bench.ts';
import t, { type Test } from 'tap';
import {
  type ProcessEvent,
  type SupervisedProcessOptions,
  startSupervisedProcess,
  tellSupervisor,
} from '../../dist/daemon/supervised-process.js';

const send = (message: unknown): string => `echo '${JSON.stringify(message)}' >&3;`;
const ready = send({ type: 'ready' });
const idle = 'read -r line <&3';

function supervise(t: Test, script: string, more: Partial<SupervisedProcessOptions> = {}) {
  const logFile = join(createDirectory(t), 'log');
  const clock = createManualClock();
  const events: ProcessEvent[] = [];
  const child = startSupervisedProcess({
    spec: { name: 'sh', command: '/bin/sh', args: ['-c', script, logFile], env: {}, logFile },
    clock,
    randomness: { ...systemRandomness, next: () => 0 },
    onEvent: (event) => void events.push(event),
    ...more,
  });
  t.teardown(() => child.close(0));
  return { child, clock, events, logFile };
}
const ended = (how: string, againInMs: number | undefined) => ({ type: 'ended', name: 'sh', how, againInMs });

void t.test(
  'the restart delay of a supervised process doubles each time, and is reset once the process has run for 10 s',
  async (t) => {
    const { child, clock, events } = supervise(t, ready + idle);
    await clock.advance(0);
    for (const [livesMs, pauseMs] of [
      [0, 100],
      [9_999, 200],
      [0, 400],
      [10_000, 100],
    ] as const) {
      await until(() => child.state, { equals: 'ready' });
      await clock.advance(livesMs);
      t.ok(child.acceptor);
      process.kill(Number(child.pid), 'SIGKILL');
      await until(() => child.state, { equals: 'waiting' });
      t.strictSame(
        [events.at(-1), child.pid, child.acceptor],
        [ended('was killed (SIGKILL)', pauseMs), undefined, undefined],
      );
      await clock.advance(pauseMs);
    }
    t.equal(child.restarts, 4);
  },
);

void t.test('waiting for a process fails if it is killed while it starts, and is not to be restarted', async (t) => {
  const { child } = supervise(t, 'kill -9 $$', { restart: false });
  await until(() => child.state, { equals: 'ended' });
  const outcome = await describeFailure(Promise.race([child.ready, Promise.resolve()]));
  t.equal(outcome, 'COMPONENT_FAILED: sh was killed (SIGKILL)');
});

void t.test(
  'a supervised process that exits without a message before it is ready fails permanently, and the error names its log file',
  async (t) => {
    const { child, logFile } = supervise(t, 'echo why >&2; exit 4');
    t.equal(await describeFailure(child.ready), `COMPONENT_FAILED: sh: ended with code 4; see ${logFile}`);
    await child.close(0);
    t.strictSame([child.state, readFileSync(logFile, 'utf8')], ['failed', 'why\n']);
  },
);

void t.test(
  'a supervised process that exits before it is ready is restarted if a signal killed it or retriesStart is set',
  async (t) => {
    for (const [script, retriesStart, how] of [
      ['kill -9 $$', false, 'was killed (SIGKILL)'],
      ['exit 4', true, 'ended with code 4'],
    ] as const) {
      const { child, clock, events } = supervise(t, script, { retriesStart });
      await until(() => child.state !== 'starting');
      t.strictSame(events, [ended(how, 100)]);
      await child.close(0);
      await clock.advance(100);
      t.equal(child.state, 'stopped');
      t.equal(await describeFailure(child.ready), 'COMPONENT_STOPPED: sh was stopped before it was ready');
    }
  },
);

void t.test(
  "the supervisor ignores unknown and repeated ready messages, and adds a child's failure message to its exit event",
  async (t) => {
    const failed = send({ type: 'failed', message: 'no disk' });
    const { child, events } = supervise(t, `${send(null)}${send({ type: 'other' })}${failed}${ready}${ready}${idle}`, {
      restart: false,
    });
    await child.ready;
    await child.control.kill();
    t.strictSame(events, [
      { type: 'ready', name: 'sh', restarts: 0 },
      ended('was killed (SIGKILL): no disk', undefined),
    ]);
  },
);

void t.test(
  'control.kill cancels the pending restart of a supervised process, and control.restart rejects if the process exits again',
  async (t) => {
    const { child, clock } = supervise(t, 'exit 4', { retriesStart: true });
    await until(() => child.state, { equals: 'waiting' });
    t.equal(await describeFailure(child.control.restart()), 'COMPONENT_RUNNING: sh is not down: kill it first');
    await child.control.kill();
    await clock.advance(100);
    t.equal(child.state, 'ended');
    t.equal(await describeFailure(child.control.restart()), 'COMPONENT_FAILED: sh ended with code 4');
    t.equal(child.state, 'waiting');
  },
);

void t.test('the supervisor sends a close message to a child process when it stops it', async (t) => {
  const { child, logFile } = supervise(t, `trap '' TERM; ${ready}${idle}; echo "$line"`);
  await child.ready;
  await child.close(1_000);
  t.equal(readFileSync(logFile, 'utf8'), '{"type":"close"}\n');
});

void t.test('tellSupervisor sends a message only if the process has a connected IPC channel', async (t) => {
  for (const [hasChannel, isConnected, count] of [
    [false, true, 0],
    [true, false, 0],
    [true, true, 1],
  ] as const)
    await t.test(
      `tellSupervisor sends only over a connected IPC channel (has a channel: ${hasChannel}, connected: ${isConnected})`,
      async (t) => {
        const sent: unknown[] = [];
        const record = (...args: unknown[]): void => {
          sent.push(args[0]);
          (args.at(-1) as () => void)();
        };
        override(t, process, 'send', hasChannel ? record : undefined);
        override(t, process, 'connected', isConnected);
        await tellSupervisor({ type: 'ready' });
        t.strictSame(
          sent,
          Array.from({ length: count }, () => ({ type: 'ready' })),
        );
      },
    );
});

void t.test("the supervisor passes on a child's demands for other components", async (t) => {
  const [demands, seen] = [[true, false].map((isNeeded) => ({ kind: 'ingress', isNeeded })), [] as object[]];
  const script = demands.map((demand) => send({ type: 'demand', ...demand })).join('') + ready + idle;
  await supervise(t, script, { setDemand: (demand) => void seen.push(demand) }).child.ready;
  t.strictSame(seen, demands);
});

void t.test(
  'a restart recreates a deleted log directory, but waits while the state directory is missing',
  async (t) => {
    const state = join(createDirectory(t), 'state');
    const spec = { name: 'sh', command: '/bin/sh', args: ['-c', ready + idle], env: {}, logFile: `${state}/logs/log` };
    t.throws(() => supervise(t, '', { spec }), { code: 'ENOENT' });
    mkdirSync(state);
    const { child, clock } = supervise(t, '', { spec });
    await child.ready;
    await child.control.kill();
    rmSync(state, { recursive: true });
    t.match(await describeFailure(child.control.restart()), 'COMPONENT_FAILED: sh could not be run: ENOENT');
    mkdirSync(state);
    await clock.advance(100);
    await until(() => child.state, { equals: 'ready' });
  },
);
