/** Tests the result of each kind of probe, and when the prober acts on its results. */
import { once } from 'node:events';
import { Duplex } from 'node:stream';
import type { Container, Probe } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { NodeRuntime } from '@flotilla/cri';
import t from 'tap';
import { runProbeAction } from '../../dist/probe/check.js';
import { createProber, type Prober } from '../../dist/probe/prober.js';
import { call, checkCases, checkFields } from '../support/expectations.ts';
import { containerWith, fake, type Sketch } from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

type Target = Sketch<Parameters<typeof runProbeAction>[1]>;

/** Runs a probe against a server that answers each connection with the next of `responses`, and then with silence. */
function probe(f: Fixture, action: Sketch<Probe>, responses: readonly string[] = [], more: Target = {}) {
  const left = [...responses];
  const connect = () =>
    new Duplex({
      read: () => undefined,
      write(request: Buffer, _, done) {
        if (request.length > 0) f.spy('request')(request.toString());
        if (request.length > 0 && left.length > 0) this.push(left.shift());
        done();
      },
    });
  const main = {
    ports: [{ name: 'admin' }, { name: 'web', containerPort: 81 }],
    env: [{ name: 'A', value: '1' }, { name: 'B' }],
  };
  return runProbeAction(
    fake(action),
    fake({
      ...f.context,
      ...containerWith({ main }),
      containerId: 'c',
      podAddress: '10.0.0.5',
      timeoutMs: 2000,
      dial: f.spy('dial', connect),
      ...more,
    }),
  );
}

const response = (status: number, header = 'A: b', body = '') =>
  `HTTP/1.1 ${status} X\r\n${header}\r\nContent-Length: ${body.length}\r\n\r\n${body}`;

const httpGet = { port: 80 };
const passed = { success: true, warning: undefined };
const failed = (message: string | RegExp) => ({ success: false, message, isError: undefined });
const errored = (message: string) => ({ success: false, message, isError: true });
const dialTo = (host: string, port: number) => call('dial', { host, port });

t.test('an HTTP probe succeeds on a status from 200 to 399, and does not reveal the body of a failure', (t) => {
  const f = new Fixture(t);
  const warned = { success: true, warning: /^Probe terminated redirects/ };
  return checkCases(t, (text: string) => probe(f, { httpGet }, [text]), [
    [response(200), passed],
    [response(300), warned],
    [response(302), warned],
    [response(400), failed('HTTP probe failed with statuscode: 400')],
    [response(500, 'Location: /', 'secret'), failed('HTTP probe failed with statuscode: 500')],
    [response(200).replaceAll('\r', ''), passed],
    [response(200, `A: ${'b'.repeat(100_000)}`), passed],
  ]);
});

t.test("an HTTP probe or hook sends Kubernetes' headers to its host and named port", async (t) => {
  const f = new Fixture(t);
  await probe(f, { httpGet: { port: 'web', host: 'fd00::1', path: 'a%zz%2F?q' } }, [response(200)]);
  const request = /^GET \/a%25zz%2F\?q HTTP\/1.1\r\nHost: \[fd00::1\]:81\r\nUser-Agent: kube-probe\/[^]*Accept: \*\/\*/;
  checkFields(t, f.takeCalls(), [dialTo('fd00::1', 81), call('request', request)]);
  await probe(f, { httpGet }, [response(200)], { isHook: true });
  checkFields(t, f.takeCalls(), [dialTo('10.0.0.5', 80), call('request', /User-Agent: kube-lifecycle\//)]);
});

t.test('an HTTP probe keeps its own Host header only on a relative redirect', (t) => {
  const f = new Fixture(t);
  const follow = async (location: string) => {
    const action = { httpGet: { port: 81, httpHeaders: [{ name: 'Host', value: 'own' }] } };
    const result = await probe(f, action, [response(307, `Location: ${location}`), response(204)]);
    return { ...result, next: f.takeCalls().slice(2) };
  };
  return checkCases(t, follow, [
    ['/next', { ...passed, next: [dialTo('10.0.0.5', 81), call('request', /^GET \/next .*\r\nHost: own/)] }],
    ['http://10.0.0.5/next', { ...passed, next: [dialTo('10.0.0.5', 80), call('request', /Host: 10.0.0.5/)] }],
    ['ftp://10.0.0.5/', { ...failed(/unsupported protocol scheme/), next: [] }],
  ]);
});

t.test("a TCP probe connects to the pod, or to a host that the pod's namespace may reach", async (t) => {
  const f = new Fixture(t);
  const targets = { forProbes: () => async () => 'not yours' };
  const run = async (tcpSocket: Sketch<Probe['tcpSocket']>) => ({
    ...(await probe(f, { tcpSocket }, [], { targets })),
    calls: f.takeCalls(),
  });
  await checkCases(t, run, [
    [{ port: '80' }, { ...passed, calls: [dialTo('10.0.0.5', 80)] }],
    [{ port: 'none' }, errored("couldn't find port: none")],
    [{ port: 80, host: '10.0.0.5' }, passed],
    [
      { port: 80, host: '10.0.0.6' },
      { ...failed('not yours'), calls: [] },
    ],
  ]);
  checkFields(t, await probe(f, { tcpSocket: { port: 80 } }, [], { podAddress: '' }), failed('the pod has no address'));
});

t.test('a network probe fails at its timeout, and ends when it is canceled', async (t) => {
  const f = new Fixture(t);
  const dial: NodeRuntime['dial'] = (_, options) =>
    once(options?.signal as AbortSignal, 'abort').then(() => Promise.reject(new Error('aborted')));
  for (const [kind, more, message] of [
    ['httpGet', {}, /Client.Timeout exceeded while awaiting headers/],
    ['tcpSocket', { dial }, 'dial tcp 10.0.0.5:80: i/o timeout'],
    ['grpc', { dial }, /did not complete within 2s/],
  ] as const) {
    const result = probe(f, { [kind]: { port: 80 } }, [], more);
    t.equal(await f.durationOf(result, 3000), 2000, kind);
    checkFields(t, await result, failed(message), kind);
  }
  const [canceled] = await Promise.all([probe(f, { tcpSocket: { port: 80 } }, [], { dial }), f.group.close()]);
  t.equal(canceled.success, false);
});

t.test("an exec probe expands its variables and reports its command's output", (t) => {
  const f = new Fixture(t);
  const run = async ({ output = '', code, ...more }: Target & { output?: string; code?: string }) => {
    if (code) f.failNext('execSync', new OperatingError(code, 'no'));
    const execSync = f.spy('execSync', () => ({
      exit_code: 3,
      stdout: Buffer.from(output),
      stderr: Buffer.from(output),
    }));
    const result = await probe(f, { exec: { command: ['$(A)$(B)'] } }, [], { ...more, runtime: { execSync } });
    return { ...result, request: f.takeCalls()[0]?.args[0] };
  };
  return checkCases(t, run, [
    [{}, { ...failed('command exited with code 3'), request: { container_id: 'c', cmd: ['1'], timeout: 2 } }],
    [{ output: 'bad ' }, failed('bad bad')],
    [{ code: 'EXEC_TIMEOUT' }, failed('no')],
    [{ code: 'EXEC_FAILED' }, errored('no')],
    [
      { isHook: true, timeoutMs: Infinity },
      { request: { cmd: ['$(A)$(B)'], timeout: 0 } },
      'a hook is run literally, without a timeout',
    ],
  ]);
});

/**
 * Probes a container for 6 s, after which it exits. Times are in seconds.
 * @param exitCodes one character for each run, after which all runs succeed. A run with `?` cannot start its command.
 */
async function runProber(f: Fixture, main: Sketch<Container>, exitCodes: string) {
  const left = exitCodes.split('');
  const execSync = f.spy('run', async () => {
    const code = left.shift() ?? '0';
    if (code === '?') throw new Error('no program');
    return { exit_code: Number(code), stdout: Buffer.of(), stderr: Buffer.of() };
  });
  const stateNow = () => ({ at: f.clock.monotonicMs() / 1000, ready: prober.isReady('c'), ...prober.healthOf('c') });
  const states: object[] = [];
  const prober: Prober = createProber(
    fake({ clock: f.clock, runtime: { execSync }, changed: () => states.push(stateNow()), ...f.spies('failed') }),
  );
  // Watching is idempotent.
  for (let count = 0; count < 2; count++)
    prober.watch({ ...containerWith({ main }), containerId: 'c', podAddress: '' });
  prober.keep(new Set(['c']));
  states.push(stateNow());
  await f.clock.advance(6000);
  prober.keep(new Set());
  await f.clock.advance(2000);
  return {
    states,
    runs: f.takeCalls('run').map(({ atMs }) => atMs / 1000),
    failures: f.takeCalls('failed').map(({ args }) => args[1]),
    counts: Object.fromEntries(prober.counts().map(({ kind, result, count }) => [`${kind} ${result}`, count])),
  };
}

const everySecond = { exec: {}, periodSeconds: 1, failureThreshold: 2 };
const starting = { ready: false, started: false, failure: undefined };
const healthy = { ready: true, started: true, failure: undefined };
const unready = { ...healthy, ready: false };
const failureOf = (kind: string) => `${kind} probe failed: command exited with code 1`;
const courses: [title: string, Sketch<Container>, exitCodes: string, expected: object][] = [
  [
    'a liveness probe starts after its delay, and fails after consecutive failures',
    { livenessProbe: { ...everySecond, initialDelaySeconds: 2 } },
    '1011',
    {
      runs: [2, 3, 4, 5],
      states: [healthy, { at: 5, failure: 'Liveness' }],
      counts: { 'Liveness failed': 3, 'Liveness successful': 1 },
    },
  ],
  [
    'a failed startup probe starts no other probe',
    { startupProbe: everySecond, livenessProbe: everySecond },
    '11',
    {
      runs: [0, 1],
      states: [starting, { ...starting, at: 1, failure: 'Startup' }],
      failures: [failureOf('Startup'), failureOf('Startup')],
    },
  ],
  [
    'a startup probe ends with its first success',
    { startupProbe: everySecond },
    '10',
    { runs: [0, 1], states: [starting, { ...healthy, at: 1 }] },
  ],
  [
    'a readiness probe is eager only until its first success, and its early failures are not reported',
    { startupProbe: everySecond, readinessProbe: everySecond },
    '01110110',
    {
      runs: [0, 0, 0.25, 0.75, 1.25, 2.25, 3.25, 4.25, 5.25],
      states: [starting, unready, { ...healthy, at: 1.25 }, { ...unready, at: 3.25 }, { ...healthy, at: 4.25 }],
      failures: [failureOf('Readiness'), failureOf('Readiness')],
    },
  ],
  [
    'a readiness probe needs consecutive successes, and ends with its container',
    { readinessProbe: { ...everySecond, successThreshold: 2 } },
    '0100',
    { runs: [0, 1, 2, 3, 4, 5, 6], states: [unready, { ...healthy, at: 3 }] },
  ],
  [
    'a probe that cannot run counts neither way',
    { livenessProbe: everySecond },
    '1?1',
    {
      states: [healthy, { at: 2, failure: 'Liveness' }],
      failures: [failureOf('Liveness'), /^Liveness probe errored .*: no program/, failureOf('Liveness')],
      counts: { 'Liveness failed': 2, 'Liveness successful': undefined },
    },
  ],
];
for (const [title, main, exitCodes, expected] of courses)
  t.test(title, async (t) => checkFields(t, await runProber(new Fixture(t), main, exitCodes), expected));
