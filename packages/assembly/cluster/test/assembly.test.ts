/**
 * Tests `assembleCluster` with fake components, the merging of daemon options, and the lifecycle of a daemon in a
 * separate process.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { OperatingError, type OptionTable, createManualClock, seededRandomness, systemClock } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { createDirectory, createRecordingLogger, describeFailure } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { assembleCluster } from '../dist/assembly/assemble.js';
import { daemonOptions, parseLogLevel, startSupervisedProcess } from '@flotilla/base/daemon';
import { ephemeralSpec } from '../dist/assembly/ephemeral-cluster.js';
import { type Component, type Started, adminApi } from '../dist/manager/component.js';
import type { CatalogEntry } from '../dist/plan/catalog.js';
import { componentContext } from './support/bench.ts';

function assemble(entries: readonly CatalogEntry[], directory?: string) {
  const [clock, logger, events] = [createManualClock(), createRecordingLogger(), [] as unknown[]];
  const spec = {
    ...ephemeralSpec({ store: { type: 'memory' }, controllers: [], nodes: 0 }, directory ?? '/none'),
    supervision: { processes: 'one', restart: false, logFiles: directory !== undefined },
  } as const;
  const options = {
    clock,
    logger,
    randomness: seededRandomness(1),
    env: {},
    onEvent: (...event: unknown[]) => void events.push(event),
    onProblem: (name: string, problem?: string) => void events.push(`${name}: ${problem}`),
  };
  return { clock, logger, events, spec, assembly: assembleCluster(spec, { entries }, options) };
}
const part = (
  kind: string,
  start: (...args: Parameters<Component<object>['start']>) => Started | Promise<Started>,
  more: Partial<CatalogEntry> = {},
): CatalogEntry => ({
  kind,
  load: () => Promise.resolve({ start: async (...args: Parameters<typeof start>) => start(...args) }),
  plan: () => [{ options: {}, serves: 'here', stopGraceMs: 100 }],
  ...more,
});
function deferred() {
  let settle: { resolve: () => void; reject: (error: Error) => void } = {
    resolve: () => undefined,
    reject: () => undefined,
  };
  const promise = new Promise<void>((resolve, reject) => (settle = { resolve, reject }));
  return { promise, ...settle };
}

void t.test(
  "assembleCluster passes a component's outputs to a dependent component, and restarts the dependent after a certificate renewal or spec change",
  async (t) => {
    const [ready, renewed, stopped, steps, admin] = [deferred(), deferred(), deferred(), [] as unknown[], {} as never];
    const directory = createDirectory(t, { 'logs/': '' });
    let acceptorFor: ((name: string) => unknown) | undefined;
    const { assembly, clock, events, spec } = assemble(
      [
        part(
          'server',
          (_, { logger, acceptorOf }) => {
            acceptorFor = acceptorOf;
            logger().info('hello');
            return {
              ready: ready.promise,
              renewed: renewed.promise,
              stopped: stopped.promise,
              outputs: { apiServerAddress: 'a:1' },
              shared: { admin },
            };
          },
          { isDaemon: true },
        ),
        part(
          'client',
          (options, { shared }) => {
            steps.push([options, shared]);
            return { close: () => Promise.resolve(void steps.push('closed')) };
          },
          {
            restartsOnRenewal: true,
            plan: ({ outputs, spec: { name } }) => [{ options: { name, ...outputs }, waitsFor: ['server'] }],
          },
        ),
      ],
      directory,
    );
    await clock.advance(0);
    t.strictSame([assembly.starting, steps, acceptorFor?.('server')], [['server'], [], undefined]);
    ready.resolve();
    await assembly.ready();
    t.strictSame(
      [assembly.starting, assembly.shared, events],
      [[], { admin }, [[{ type: 'ready', name: 'server', restarts: 0 }, 'here']]],
    );
    t.strictSame(assembly.processes, [
      { name: 'server', component: 'server', pid: process.pid, state: 'ready', restarts: 0 },
    ]);
    t.strictSame([Boolean(acceptorFor?.('server')), acceptorFor?.('none')], [true, undefined]);
    t.match(JSON.parse(readFileSync(`${directory}/logs/server.log`, 'utf8')), { component: 'server' });
    t.equal(
      await describeFailure(() => assembly.control('server')),
      'NO_SUCH_PROCESS: the cluster has no process named server; it has ',
    );
    renewed.resolve();
    await clock.advance(0);
    assembly.apply({ ...spec, name: 'other' });
    await clock.advance(0);
    stopped.reject(new Error('disk full'));
    t.equal(await describeFailure(assembly.failed), 'COMPONENT_FAILED: server stopped: disk full');
    await assembly.close();
    t.strictSame(
      steps,
      ['flotilla', 'flotilla', 'other'].flatMap((name) => [[{ name, apiServerAddress: 'a:1' }, { admin }], 'closed']),
    );
    t.equal(assembly.processes[0]?.state, 'stopped');
  },
);

void t.test(
  "assembleCluster adds a daemon's name to its start error, and stops waiting for a hung start after the grace period",
  async (t) => {
    const refuse = () => Promise.reject(new OperatingError('PORT', 'in use'));
    t.equal(
      await describeFailure(assemble([part('a', refuse, { isDaemon: true })]).assembly.ready()),
      'COMPONENT_FAILED: a: in use',
    );
    t.equal(await describeFailure(assemble([part('a', refuse)]).assembly.ready()), 'PORT: in use');
    const [start, steps] = [deferred(), [] as string[]];
    const { assembly, clock, events } = assemble([
      part('slow', () => start.promise.then(() => ({ close: () => Promise.resolve(void steps.push('closed')) })), {
        isDaemon: true,
      }),
    ]);
    void assembly.close().then(() => steps.push('given up'));
    await clock.advance(99);
    t.strictSame(steps, []);
    await clock.advance(1);
    start.resolve();
    await clock.advance(0);
    t.strictSame([steps, events], [['given up', 'closed'], ['slow: undefined']]);
  },
);

void t.test(
  "assembleCluster runs an add-on only while the add-on is enabled, retries a failed start, and does not delay the cluster's readiness for it",
  async (t) => {
    let tell: Parameters<NonNullable<Started['followAddons']>>[0] | undefined;
    let attempts = 0;
    const { assembly, clock, events, logger } = assemble([
      part('watch', () => ({ followAddons: (listener) => void (tell = listener) })),
      part('extra', () => (++attempts === 2 ? {} : Promise.reject(new Error('denied'))), { addon: { name: 'x' } }),
    ]);
    await assembly.ready();
    t.equal(attempts, 0);
    tell?.(({ name }) => name === 'x');
    await assembly.ready();
    await clock.advance(1_000);
    t.strictSame(events, ["extra: extra can't start: denied", 'extra: undefined']);
    t.strictSame(logger.lines, [
      ['warn', 'a component failed to start; retrying', { name: 'extra', reason: 'denied' }],
    ]);
    for (const isEnabled of [false, true, false]) {
      tell?.(() => isEnabled);
      await clock.advance(0);
    }
    await clock.advance(10_000);
    t.equal(attempts, 3);
  },
);

void t.test(
  'an on-demand component runs only while another component requests it, and the cluster becomes ready without waiting for it',
  async (t) => {
    let setDemand: Parameters<Component<object>['start']>[1]['setDemand'];
    const steps: string[] = [];
    const neverReady = (): Started => {
      steps.push('start');
      return { ready: deferred().promise, close: () => Promise.resolve(void steps.push('close')) };
    };
    const { assembly, clock } = assemble([
      part('watch', (_, context) => {
        setDemand = context.setDemand;
        return {};
      }),
      part('extra', neverReady, { runsOnDemand: true }),
    ]);
    await assembly.ready();
    t.strictSame(steps, []);
    for (const isNeeded of [true, true, false, true]) {
      setDemand?.({ kind: 'extra', isNeeded });
      await assembly.ready();
      await clock.advance(0);
    }
    t.strictSame(steps, ['start', 'close', 'start']);
  },
);

void t.test(
  "daemonOptions lets command-line flags override a daemon's generated options, but appends to a list option that is declared with addsToPlan",
  async (t) => {
    const option = { placeholder: '', help: '' };
    const flags = {
      text: { kind: 'string', default: 'usual', ...option },
      count: { kind: 'integer', ...option },
      last: { kind: 'list', ...option },
      all: { kind: 'list', addsToPlan: true, ...option },
    };
    const parse = (options: object | undefined, ...argv: string[]) =>
      daemonOptions<OptionTable>({ flags: flags as never, envPrefix: 'X_' }, { options, argv }, { X_TEXT: 'env' });
    t.has(parse(undefined), { text: 'env' });
    t.has(parse({ text: undefined, count: 1 }), { text: 'usual', count: 1 });
    t.strictSame(
      {
        ...parse({ text: 'a', count: 1, last: ['a'], all: ['a'] }, '--text=b=c', '--count', '2', '--last=b', '--all=b'),
      },
      { text: 'b=c', count: 2, last: ['b'], all: ['a', 'b'] },
    );
    for (const [options, problem] of [
      [{ toString: 1 }, 'unknown option "toString"'],
      [{ text: 1 }, '"text" must be a string'],
      [{ count: 0.5 }, '"count" must be an integer'],
      [{ last: ['a', 1] }, '"last" must be a list'],
      [{ last: 'a' }, '"last" must be a list'],
    ] as const)
      t.equal(await describeFailure(() => parse(options)), `INVALID_OPTIONS: ${problem}`);
    t.equal(
      await describeFailure(() => parseLogLevel('loud')),
      'INVALID_OPTIONS: --log-level: "loud" is not a log level',
    );
    t.throws(() => adminApi(componentContext()), {
      message: "the administrator's client is missing: the component must wait for its provider",
    });
  },
);

const supportFile = (name: string): string => fileURLToPath(new URL(`./support/${name}.js`, import.meta.url));
const ready = { type: 'ready' };
const failed = (message: string) => ({ type: 'failed', message });
const lives: readonly (readonly [
  title: string,
  argv: string[],
  stop: (child: ChildProcess) => unknown,
  outcome: unknown[],
])[] = [
  [
    'calls prepareToClose and then close on SIGTERM',
    [],
    (child) => child.kill('SIGTERM'),
    [0, ready, 'tuned prepared closed ', ''],
  ],
  [
    'stops waiting for prepareToClose when its supervisor sends the close message',
    ['--planned-options={"mode":"slow"}'],
    (child) => child.send({ type: 'close' }),
    [0, ready, 'tuned prepared closed ', ''],
  ],
  [
    'reports the reason to its supervisor when it fails to start',
    ['--planned-options={}', '--mode=refuses'],
    () => undefined,
    [1, failed('the port is in use'), '', 'flotilla toy: the port is in use\n'],
  ],
  [
    'that fails while running closes without calling prepareToClose',
    ['--mode=fails'],
    () => undefined,
    [1, failed('the disk is full'), 'closed ', 'flotilla toy: stopped by a failure: the disk is full\n'],
  ],
  [
    'rejects malformed options',
    ['--planned-options=1'],
    () => undefined,
    [1, failed('--planned-options=: not an object'), '', 'flotilla toy: --planned-options=: not an object\n'],
  ],
];
for (const [title, argv, stop, outcome] of lives) {
  void t.test(`a daemon ${title}`, async (t) => {
    const child = fork(supportFile('daemon-process'), argv, { silent: true, execArgv: [] });
    const messages: unknown[] = [];
    child.on('message', (message) => messages.push(message) && stop(child));
    const [[code], ...output] = await Promise.all([
      once(child, 'exit') as Promise<unknown[]>,
      ...[child.stdout, child.stderr].map((stream) => text(stream ?? process.stdin)),
    ]);
    t.strictSame([code, ...messages, ...output], outcome);
  });
}

void t.test('a supervised process killed with control.kill stays down until control.restart is called', async (t) => {
  const events: unknown[] = [];
  const spec = {
    name: 'p',
    command: process.execPath,
    args: [supportFile('trivial-child-process'), 'ready'],
    env: {},
    logFile: '/dev/null',
  };
  const child = startSupervisedProcess({
    spec,
    clock: systemClock,
    randomness: seededRandomness(1),
    onEvent: (event) => void events.push(event),
  });
  t.teardown(() => child.close(0));
  await child.ready;
  t.equal(await describeFailure(child.control.restart()), 'COMPONENT_RUNNING: p is not down: kill it first');
  for (let i = 0; i < 2; i++) await child.control.kill();
  t.strictSame([child.state, child.pid, child.acceptor], ['ended', undefined, undefined]);
  await child.control.restart();
  t.strictSame(events, [
    { type: 'ready', name: 'p', restarts: 0 },
    { type: 'ended', name: 'p', how: 'was killed (SIGKILL)', againInMs: undefined },
    { type: 'ready', name: 'p', restarts: 1 },
  ]);
  process.kill(child.pid ?? NaN, 'SIGKILL');
  await until(() => events.length > 3);
  t.match(events[3], { againInMs: Number });
  await child.control.kill();
  const restarting = describeFailure(child.control.restart());
  await child.control.kill();
  t.equal(await restarting, 'COMPONENT_FAILED: p was killed (SIGKILL)');
});
