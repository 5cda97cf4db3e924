/** Tests single steps of `flotilla chaos`. The test's own process plays the leader, and its signals are only recorded. */
import '../support/home.ts';
import { errorCodeOf, errorMessageOf } from '@flotilla/base';
import { partitionRequest } from '@flotilla/store-server/daemon';
import { override } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { createFastClock } from '../support/clock.ts';

const { runStep } = await import('../../dist/chaos/rounds.js');

interface Scenario {
  readonly fault: string;
  /** When the standby takes over. Default: never. */
  readonly takeOverMs?: number;
  readonly hasEnded?: boolean;
}

/** Runs a step that holds its fault for 1 s. Returns its signals, events and error, each with the time. */
async function recordStep(t: Test, { fault, takeOverMs = Infinity, hasEnded = false }: Scenario) {
  const [clock, log] = [createFastClock(), [] as string[]];
  const note = (text: string): void => void log.push(`${clock.monotonicMs()} ${text}`);
  override(t, process, 'kill', (_: number, signal: string | 0) => {
    if (signal === 0) return true;
    if (hasEnded) throw Object.assign(new Error('no such process'), { code: 'ESRCH' });
    note(signal === partitionRequest.signal ? 'renewal' : signal);
    return true;
  });
  const processes = [
    { name: 'a', component: 'scheduler', state: 'ready', pid: process.pid },
    { name: 'b', component: 'scheduler', state: 'ready' },
    { name: 'c', component: 'controllers', state: 'ready' },
  ];
  const leader = () => (clock.monotonicMs() < takeOverMs ? { holder: 'a', term: 1 } : { holder: 'b', term: 2 });
  const read = async () => [
    { name: 'kube-scheduler', state: 'leading', changes: [], ...leader() },
    { name: 'kube-controller-manager', state: 'leading', changes: [], holder: 'c', term: 1 },
  ];
  const node = { metadata: { name: 'n' }, spec: {}, status: { conditions: [{ type: 'Ready', status: 'True' }] } };
  await runStep({
    target: 'scheduler',
    fault,
    holdMs: 1000,
    limitMs: 250,
    clock,
    signal: new AbortController().signal,
    running: () => ({ pid: process.ppid, ready: true, processes }),
    admin: { endpoints: [], api: { resource: () => ({ list: async () => ({ items: [node] }) }) } },
    elections: { read },
    recording: { addLeader: (_: string, { name }: { name: string }) => note(`${name} leads`) },
    workload: { takePauses: () => ({}), stalledSince: () => [] },
    guard: { update: async ({ paused }: { paused?: object }) => note(paused ? 'guarded' : 'unguarded') },
    onEvent: (event: { type: string; process: string }) => note(`${event.type} ${event.process}`),
  } as never).catch((error: unknown) => note(`${errorCodeOf(error)}: ${errorMessageOf(error)}`));
  return log;
}

/** When a member reconnects if its partition is not renewed after `lastMs`. */
const healedMs = (lastMs: number): number => lastMs + partitionRequest.durationMs;

void t.test('a pause lasts for the hold time after the takeover, and is guarded throughout', async (t) => {
  t.strictSame(await recordStep(t, { fault: 'pause', takeOverMs: 100 }), [
    '0 a leads',
    '0 guarded',
    '0 SIGSTOP',
    '0 paused a',
    '100 b leads',
    '100 took-over b',
    '1100 SIGCONT',
    '1100 resumed a',
    '1100 unguarded',
    '1100 recovered a',
  ]);
});

void t.test('a kill is neither held nor guarded', async (t) => {
  t.strictSame(await recordStep(t, { fault: 'kill', takeOverMs: 100 }), [
    '0 a leads',
    '0 SIGKILL',
    '0 killed a',
    '100 b leads',
    '100 took-over b',
    '100 recovered a',
  ]);
});

void t.test('a partition is renewed every 200 ms, and has healed before the recovery is checked', async (t) => {
  t.strictSame(await recordStep(t, { fault: 'partition', takeOverMs: 100 }), [
    '0 a leads',
    '0 renewal',
    '0 partitioned a',
    '0 renewal',
    '100 b leads',
    '100 took-over b',
    ...[200, 400, 600, 800, 1000].map((atMs) => `${atMs} renewal`),
    `${healedMs(1000)} reconnected a`,
    `${healedMs(1000)} recovered a`,
  ]);
});

void t.test('a partition heals even if no replica takes over', async (t) => {
  t.strictSame((await recordStep(t, { fault: 'partition' })).slice(-3), [
    '200 renewal',
    `${healedMs(200)} reconnected a`,
    `${healedMs(200)} NO_RECOVERY: after 0.25 s, nobody took over from a`,
  ]);
});

void t.test('a step reports no fault if the leader ends just before it is signaled', async (t) => {
  t.strictSame(await recordStep(t, { fault: 'pause', hasEnded: true }), [
    '0 a leads',
    '0 guarded',
    '0 unguarded',
    '0 NOT_OUR_PROCESS: a has ended by itself',
  ]);
});
