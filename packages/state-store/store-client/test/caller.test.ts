/** Tests which errors a call retries, and which it reports in the end, with scripted attempts and a manual clock. */
import { createManualClock, errorCodeOf, sleep } from '@flotilla/base';
import { RpcError, StatusCode } from '@flotilla/wire';
import t from 'tap';
import { createCaller } from '../dist/caller.js';

const moved = new AbortController().signal;

/** Makes a call of 3 s whose attempts are refused until `silentFromMs`, and time out from then on. */
async function codeOfCall({ silentFromMs = 0, repeatable = true, wasNeverSent = true }) {
  const [clock, endpoint] = [createManualClock(), {}];
  const startMs = clock.monotonicMs();
  const endpoints = { all: [endpoint], current: () => endpoint, failed: () => undefined, moved };
  const caller = createCaller({ endpoints, clock, randomness: { next: () => 0.5 }, timeoutMs: 3000 } as never);
  const attempt = async (_: unknown, { timeoutMs = 0 }) => {
    if (clock.monotonicMs() - startMs < silentFromMs)
      throw new RpcError(StatusCode.UNAVAILABLE, 'certificate required', { wasNeverSent: true });
    await sleep(clock, timeoutMs);
    throw new RpcError(StatusCode.DEADLINE_EXCEEDED, 'Deadline exceeded', { wasNeverSent });
  };
  const code = caller.call({ repeatable, needsLeader: true, attempt, limits: undefined }).catch(errorCodeOf);
  await clock.advance(4000);
  return code;
}

t.test('a last attempt that the deadline cuts short does not hide why the others failed', async (t) => {
  t.equal(await codeOfCall({ silentFromMs: 2500 }), 'ETCD_UNAVAILABLE');
  t.equal(await codeOfCall({ silentFromMs: 2500, repeatable: false }), 'ETCD_UNAVAILABLE');
  t.equal(await codeOfCall({ silentFromMs: 100 }), 'ETCD_TIMEOUT', 'unless it had most of the time');
  t.equal(
    await codeOfCall({ silentFromMs: 2500, repeatable: false, wasNeverSent: false }),
    'ETCD_UNKNOWN_OUTCOME',
    'or is a write that was sent',
  );
});

t.test('a read or a write that a busy member refuses is retried until the timeout', async (t) => {
  const refusals = [
    new RpcError(StatusCode.UNAVAILABLE, 'there is no connection available'),
    new RpcError(StatusCode.UNKNOWN, 'etcdserver: too many requests'),
  ];
  for (const refusal of refusals) {
    for (const [refusedAttempts, expected] of [
      [3, 'done'],
      [Infinity, 'ETCD_TOO_MANY_REQUESTS'],
    ] as const) {
      const clock = createManualClock();
      const endpoints = { all: [{}], current: () => ({}), failed: () => undefined, moved };
      const caller = createCaller({ endpoints, clock, randomness: { next: () => 0.5 }, timeoutMs: 3000 } as never);
      let attempts = 0;
      const attempt = () => (attempts++ < refusedAttempts ? Promise.reject(refusal) : Promise.resolve('done'));
      const outcome = caller
        .call({ repeatable: false, needsLeader: true, attempt, limits: undefined })
        .catch(errorCodeOf);
      await clock.advance(4000);
      t.equal(await outcome, expected, refusal.message);
    }
  }
});

/** Returns a caller with the endpoints `own`, which is in use, and `dead`, whose connection never completes. */
function callerBesideDeadMember() {
  const clock = createManualClock();
  const own = { isConnected: true };
  const dead = { isConnected: false, connect: () => new Promise(() => undefined) };
  let [inUse, moving] = [own, new AbortController()];
  const moveTo = (endpoint: typeof own): void => {
    const left = moving;
    [inUse, moving] = [endpoint, new AbortController()];
    left.abort();
  };
  const endpoints = {
    all: [own, dead],
    current: () => inUse,
    failed: (endpoint: unknown) => endpoint === inUse && moveTo(inUse === own ? dead : own),
    get moved() {
      return moving.signal;
    },
  };
  const options = { endpoints, clock, randomness: { next: () => 0.5 }, timeoutMs: 3000, attemptTimeoutMs: 3000 };
  const outcomes: unknown[] = [];
  const write = async (...refusals: string[]): Promise<void> => {
    const attempt = () =>
      refusals[0] ? Promise.reject(new RpcError(StatusCode.UNAVAILABLE, refusals.shift()!)) : Promise.resolve('done');
    void createCaller(options as never)
      .call({ repeatable: false, needsLeader: true, attempt, limits: undefined })
      .catch(errorCodeOf)
      .then((outcome) => outcomes.push(outcome));
    await clock.advance(0);
  };
  return { clock, write, outcomes, returnToOwn: () => moveTo(own) };
}

t.test('the client stays with a member that reports a change of leader', async (t) => {
  const { write, outcomes } = callerBesideDeadMember();
  await write('etcdserver: leader changed');
  await write();
  t.strictSame(outcomes, ['ETCD_UNKNOWN_OUTCOME', 'done']);
});

t.test('a call stops waiting for a connection to a dead member when the client moves to another', async (t) => {
  const { clock, write, outcomes, returnToOwn } = callerBesideDeadMember();
  await write('etcdserver: no leader');
  t.strictSame(outcomes, []);
  returnToOwn();
  await clock.advance(250);
  t.strictSame(outcomes, ['done']);
});

t.test('a call stays with a busy member for five refusals, and then tries another', async (t) => {
  const clock = createManualClock();
  const leftAt: number[] = [];
  let attempts = 0;
  const endpoints = {
    all: [{}, {}],
    current: () => ({ isConnected: true }),
    failed: () => leftAt.push(attempts),
    moved,
  };
  const options = { endpoints, clock, randomness: { next: () => 0.5 }, timeoutMs: 3000, attemptTimeoutMs: 1000 };
  const refusal = new RpcError(StatusCode.UNAVAILABLE, 'there is no connection available');
  const attempt = () => (++attempts <= 8 ? Promise.reject(refusal) : Promise.resolve('done'));
  const outcome = createCaller(options as never).call({
    repeatable: false,
    needsLeader: true,
    attempt,
    limits: undefined,
  });
  await clock.advance(3000);
  t.equal(await outcome, 'done');
  t.strictSame(leftAt, [6]);
});

t.test('an attempt gets more time while most responses are slow, and not after a single slow one', async (t) => {
  const clock = createManualClock();
  const endpoints = { all: [{}, {}], current: () => ({ isConnected: true }), moved };
  const caller = createCaller({ endpoints, clock, timeoutMs: 60_000, attemptTimeoutMs: 3000 } as never);
  const timeoutAfter = async (count: number, tookMs: number): Promise<unknown> => {
    const read = (attempt: (_: unknown, limits: { timeoutMs?: number }) => Promise<unknown>) =>
      caller.call({ repeatable: true, needsLeader: true, attempt, limits: undefined });
    for (let i = 0; i < count; i++) await Promise.all([read(() => sleep(clock, tookMs)), clock.advance(tookMs)]);
    return await read(async (_, { timeoutMs }) => timeoutMs);
  };
  t.equal(await timeoutAfter(1, 2900), 3000);
  t.equal(Math.round(Number(await timeoutAfter(50, 2000)) / 1000), 10);
  t.equal(await timeoutAfter(50, 10_000), 30_000);
  t.equal(await timeoutAfter(30, 1), 3000);
});
