/**
 * Tests `launch` for a component that runs in the current process: its states, start retries, log file and shutdown.
 */
import { readFileSync, statSync } from 'node:fs';
import { Socket } from 'node:net';
import { devNull } from 'node:os';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { OperatingError, createManualClock, silentLogger, systemRandomness } from '@flotilla/base';
import { createDirectory, describeFailure } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { type LaunchContext, daemonEnvironment, launch } from '../../dist/assembly/launch.js';
import type { Component, Started } from '../../dist/manager/component.js';
import type { ComponentPlan } from '../../dist/plan/planning.js';

function launchToy(
  start: Component<never>['start'],
  plan: Partial<ComponentPlan> = {},
  more: Partial<LaunchContext> = {},
) {
  const clock = createManualClock();
  const reports: unknown[] = [];
  const instance = launch(
    { name: 'one', kind: 'toy', argv: [], isDaemon: true, placement: 'in-process', ...plan } as ComponentPlan,
    {
      catalog: { entries: [{ kind: 'toy', load: () => Promise.resolve({ start }) }] },
      clock,
      randomness: { ...systemRandomness, next: () => 0 },
      env: {},
      logger: silentLogger,
      shared: {},
      restart: false,
      retriesStart: false,
      onEvent: (event) => void reports.push(event),
      onFailure: ({ code, message }) => void reports.push(`${code}: ${message}`),
      ...more,
    },
  );
  return { instance, clock, reports };
}

function failingTimes(failures: number) {
  let attempts = 0;
  const start = (): Promise<Started> =>
    ++attempts > failures ? Promise.resolve({}) : Promise.reject(new Error('busy'));
  return { start, attempts: () => attempts };
}

void t.test(
  'a launched component exposes its outputs once it has started, and accepts connections only while it is ready',
  async (t) => {
    const outputs = { apiServerAddress: 'a:1' };
    const { instance, reports } = launchToy(() => Promise.resolve({ outputs, accept: () => true }));
    const read = () => [instance.state, instance.outputs, instance.acceptor !== undefined];
    t.strictSame(read(), ['starting', undefined, false]);
    t.strictSame([instance.renewed, instance.followAddons, instance.shared], [undefined, undefined, undefined]);
    await instance.ready;
    t.strictSame(read(), ['ready', outputs, true]);
    t.strictSame(reports, [{ type: 'ready', name: 'one', restarts: 0 }]);
    t.equal(await instance.acceptor?.accept(new Socket(), {} as never), true);
    await instance.close(0);
    t.strictSame(read(), ['stopped', outputs, false]);
  },
);

void t.test('a launched component that is not a daemon emits no ready event, and refuses connections', async (t) => {
  const { instance, reports } = launchToy(() => Promise.resolve({}), { isDaemon: false });
  await instance.ready;
  t.strictSame([reports, await instance.acceptor?.accept(new Socket(), {} as never)], [[], false]);
});

void t.test(
  "launch prefixes a start error with the component's name only if it is an OperatingError from a daemon",
  async (t) => {
    const inUse = new OperatingError('PORT', 'the port is in use');
    for (const [isDaemon, error, expected] of [
      [true, inUse, { code: 'COMPONENT_FAILED', message: 'one: the port is in use', cause: inUse }],
      [false, inUse, { code: 'PORT', message: /^the port/ }],
      [true, new TypeError('a bug'), { name: 'TypeError', message: /^a bug/ }],
    ] as const)
      await t.rejects(launchToy(() => Promise.reject(error), { isDaemon }).instance.ready, expected);
  },
);

void t.test('launch calls onFailure when a component fails after it has started', async (t) => {
  const { instance, reports } = launchToy(() => Promise.resolve({ stopped: Promise.reject(new Error('no disk')) }), {
    isDaemon: false,
  });
  await instance.ready;
  await setImmediate();
  t.strictSame(reports, ['COMPONENT_FAILED: one stopped: no disk']);
});

void t.test('launch retries a failed start with growing backoff, even without an onProblem callback', async (t) => {
  const { start, attempts } = failingTimes(2);
  const { instance, clock } = launchToy(start, {}, { retriesStart: true });
  const counts = [];
  for (const ms of [199, 1, 399, 1]) {
    await setImmediate();
    await clock.advance(ms);
    await setImmediate();
    counts.push(attempts());
  }
  t.strictSame([counts, instance.state], [[1, 2, 2, 3], 'ready']);
});

void t.test(
  'launch reports and logs a failed start as a problem, and clears the problem when a retry succeeds',
  async (t) => {
    const busy = "one can't start: busy";
    for (const [failures, expected] of [
      [0, []],
      [1, [busy, undefined]],
    ] as const) {
      const problems: unknown[] = [];
      const logFile = join(createDirectory(t), 'log');
      const onProblem = (problem: unknown): void => void problems.push(problem);
      const { instance, clock } = launchToy(
        failingTimes(failures).start,
        { logFile },
        { retriesStart: true, onProblem },
      );
      await setImmediate();
      await clock.advance(200);
      await instance.ready;
      t.strictSame(problems, expected);
      await instance.close(0);
      const log = readFileSync(logFile, 'utf8');
      t.equal(
        log.includes('a component failed to start; retrying') && log.includes('busy'),
        failures > 0,
        'the log names the failure',
        { log },
      );
      t.equal(statSync(logFile).mode & 0o777, 0o600);
    }
  },
);

void t.test('closing a launched component stops its start retries and clears its reported problem', async (t) => {
  const problems: unknown[] = [];
  const { start, attempts } = failingTimes(Infinity);
  const { instance } = launchToy(start, {}, { retriesStart: true, onProblem: (one) => void problems.push(one) });
  const failure = describeFailure(instance.ready);
  await setImmediate();
  await instance.close(1_000);
  t.match(await failure, 'busy');
  t.strictSame([attempts(), problems], [1, ["one can't start: busy", undefined]]);
});

void t.test(
  'a component that is still starting when its shutdown times out is closed as soon as its start completes, and never becomes ready',
  async (t) => {
    let finish: ((started: Started) => void) | undefined;
    const { instance, clock, reports } = launchToy(() => new Promise((resolve) => (finish = resolve)));
    await setImmediate();
    const closed = instance.close(500).then(() => reports.push('given up'));
    await clock.advance(499);
    t.strictSame(reports, []);
    await clock.advance(1);
    await closed;
    finish?.({ close: () => Promise.resolve(void reports.push('closed')) });
    await setImmediate();
    t.strictSame([reports, instance.state], [['given up', 'closed'], 'stopped']);
  },
);

void t.test(
  'daemonEnvironment gives an empty root certificate file to daemons that connect only to the cluster',
  async (t) => {
    for (const kind of ['apiserver', 'kubelet', 'control-plane', 'agent'])
      t.strictSame(daemonEnvironment(kind, {}), {}, kind);
    t.strictSame(daemonEnvironment('proxy', { HOME: '/h' }), {
      HOME: '/h',
      NODE_EXTRA_CA_CERTS: undefined,
      NODE_OPTIONS: '--use-openssl-ca',
      SSL_CERT_FILE: devNull,
    });
  },
);
