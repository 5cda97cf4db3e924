/** Tests which errors a call retries, and which it reports in the end, with scripted attempts and a manual clock. */
import { createManualClock, errorCodeOf, sleep } from '@flotilla/base';
import { RpcError, StatusCode } from '@flotilla/wire';
import t from 'tap';
import { createCaller } from '../dist/caller.js';

/** Makes a call of 3 s whose attempts are refused until `silentFromMs`, and time out from then on. */
async function codeOfCall({ silentFromMs = 0, repeatable = true, wasNeverSent = true }) {
  const [clock, endpoint] = [createManualClock(), {}];
  const startMs = clock.monotonicMs();
  const endpoints = { all: [endpoint], current: () => endpoint, failed: () => undefined };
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
      const endpoints = { all: [{}], current: () => ({}), failed: () => undefined };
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
