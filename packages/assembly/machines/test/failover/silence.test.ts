/** Tests when a server counts as silent, with a scripted server and a manual clock. */
import { type Clock, createManualClock, sleep } from '@flotilla/base';
import t from 'tap';
import { untilSilent } from '../../dist/failover/silence.js';

/** The response times of the parts of a server, in milliseconds. They apply to the requests that are sent from now on. */
interface Delays {
  /** The time of a ping. With `refused`, the ping fails at once. */
  readonly member: number | 'refused';
  readonly kernel: number;
  /** The time in which the fastest other process answers a knock. */
  readonly process: number;
  /** The time in which the store's quorum responds to the watching server. */
  readonly quorum: number;
}

const never = 1e9;
const healthy: Delays = { member: 5, kernel: 0, process: 5, quorum: 0 };
const dead: Delays = { member: never, kernel: never, process: never, quorum: 0 };
const frozen: Delays = { ...dead, kernel: 0 };

function watch(first: Delays, { parity = 0, isStalled = (): boolean => false } = {}) {
  const manual = createManualClock();
  const clock: Clock = { ...manual, after: (ms, callback) => manual.after(isStalled() ? ms + 900 : ms, callback) };
  const stop = new AbortController();
  const seen = { pings: 0, knocks: 0, openKnocks: 0, heard: 0, silentAtMs: undefined as number | undefined };
  let delays = first;
  const knockAt = (processMs: number, signal: AbortSignal) => {
    const knock = { state: 'unanswered' as 'unanswered' | 'accepted' | 'answered' };
    manual.after(delays.kernel, () => (knock.state = 'accepted'));
    manual.after(delays.kernel + processMs, () => (knock.state = 'answered'));
    seen.knocks++;
    seen.openKnocks++;
    signal.addEventListener('abort', () => seen.openKnocks--);
    return knock;
  };
  void untilSilent({
    ping() {
      seen.pings++;
      return delays.member === 'refused' ? Promise.reject(new Error('refused')) : sleep(manual, delays.member);
    },
    knock: (signal) => [knockAt(never, signal), knockAt(delays.process, signal)],
    confirmQuorum: () => sleep(manual, delays.quorum),
    onHeard: () => seen.heard++,
    silenceMs: 1_200,
    parity,
    clock,
    signal: stop.signal,
  }).then(() => (seen.silentAtMs = manual.monotonicMs()));
  /** Applies the response times for `forMs`, and returns how long after the next ping the server counted as silent. */
  const run = async (next: Delays, forMs: number): Promise<number | undefined> => {
    const pingMs = Math.ceil((manual.monotonicMs() + 1) / 2_000) * 2_000;
    delays = next;
    await manual.advance(forMs);
    return seen.silentAtMs === undefined ? undefined : seen.silentAtMs - pingMs;
  };
  return { run, seen };
}

const cases: Record<string, readonly [before: Delays, after: Delays, silentAfterMs: number | undefined]> = {
  'a server that loses power is silent after 1.2 s': [healthy, dead, 1_200],
  'a server whose processes are all frozen is silent after 1.2 s': [healthy, frozen, 1_200],
  'a server whose processes have all exited is silent after 1.2 s': [healthy, { ...dead, member: 'refused' }, 1_200],
  'a server whose store member alone is frozen is not silent': [healthy, { ...healthy, member: never }, undefined],
  'a server whose store member alone has exited is not silent': [healthy, { ...healthy, member: 'refused' }, undefined],
  'a server whose store member answers late is not silent': [healthy, { ...frozen, member: 1_150 }, undefined],
  'a server with one process that answers late is not silent': [healthy, { ...frozen, process: 750 }, undefined],
  'a slow server may be frozen for 20 times its response time': [{ ...healthy, member: 200 }, frozen, 4_000],
  'a slow server gets no extra time if its kernel is silent too': [{ ...healthy, member: 200 }, dead, 1_200],
  'a server that has never responded is not silent': [dead, dead, undefined],
  'the verdict waits for a quorum of the store': [healthy, { ...dead, quorum: 700 }, 1_900],
  'a server that is cut off from the quorum finds no other server silent': [
    healthy,
    { ...dead, quorum: never },
    undefined,
  ],
};

for (const [title, [before, after, expected]] of Object.entries(cases)) {
  t.test(title, async (t) => {
    const { run } = watch(before);
    await run(before, 7_900);
    t.equal(await run(after, 10_000), expected);
  });
}

t.test('a healthy server gets a ping every 2 s, and no knock', async (t) => {
  const { run, seen } = watch(healthy);
  await run(healthy, 9_900);
  t.match(seen, { pings: 5, knocks: 0, heard: 1, silentAtMs: undefined });
});

t.test('a server that was cut off itself does not take the lost packets for silence when it returns', async (t) => {
  const { run, seen } = watch(healthy);
  await run(healthy, 7_900);
  await run({ ...dead, quorum: 3_000 }, 3_000);
  t.equal(await run(healthy, 1_500), undefined);
  t.equal(await run(healthy, 4_400), undefined);
  t.ok(seen.knocks > 0 && seen.openKnocks === 0, 'it closes its knocks');
});

t.test('the time in which the watching process is stalled does not count as silence', async (t) => {
  let isStalled = false;
  const { run } = watch(healthy, { isStalled: () => isStalled });
  await run(healthy, 7_900);
  await run(dead, 200);
  isStalled = true;
  t.equal(await run(dead, 8_000), undefined);
  t.not(await run(dead, 1_000), undefined, 'eight late steps do');
});

t.test('a frozen server is not silent until a few of its response times are known', async (t) => {
  const { run } = watch(healthy);
  await run(healthy, 1_400);
  t.equal(await run(frozen, 10_000), undefined);
});

t.test('a single pause gives a server no extra time, and slow responses are forgotten after 30 s', async (t) => {
  const { run } = watch(healthy);
  await run({ ...healthy, member: 300 }, 7_900);
  await run(healthy, 28_000);
  t.equal(await run(frozen, 10_000), 1_200);
});

t.test('the second watcher pings a second before and after the first', async (t) => {
  const { run } = watch(healthy, { parity: 1 });
  await run(healthy, 7_900);
  t.equal(await run(dead, 10_000), 1_000 + 1_200);
});
