/** Tests which calls retryingTransport retries, and how long it waits before a retry. */
import { forbidden, serverTimeout, tooManyRequests } from '@flotilla/api';
import type { Transport } from '@flotilla/api-client';
import { createManualClock, seededRandomness } from '@flotilla/base';
import t from 'tap';
import { retryingTransport } from '../dist/transport/retrying-transport.js';

const ref = { group: '', version: 'v1', resource: 'pods', namespace: 'default' };
const resource = { group: '', resource: 'pods' };

/** Creates a retrying transport whose `create` fails with each of the given errors in turn, and then succeeds. */
function scripted(...failures: readonly Error[]) {
  const left = [...failures];
  const made = { calls: 0 };
  const create = (): Promise<unknown> => {
    made.calls++;
    const failure = left.shift();
    return failure ? Promise.reject(failure) : Promise.resolve('made');
  };
  const clock = createManualClock();
  const transport = retryingTransport({ create } as unknown as Transport, { clock, randomness: seededRandomness(1) });
  return { made, clock, call: (signal?: AbortSignal) => transport.create(ref, {}, { signal }) };
}

t.test('retryingTransport retries a throttled call after the Retry-After delay that the server requests', async (t) => {
  const { made, clock, call } = scripted(tooManyRequests('busy', 2), serverTimeout(resource, 'watch', 1));
  const answer = call();
  await clock.advance(1_900);
  t.equal(made.calls, 1);
  await clock.advance(1_200);
  t.equal(made.calls, 2);
  await clock.advance(1_600);
  t.equal(await answer, 'made');
});

t.test('retryingTransport does not retry a 403, or a 429 without a Retry-After delay', async (t) => {
  for (const failure of [forbidden(resource, 'p', 'no'), tooManyRequests('a budget keeps the pod', 0)]) {
    const { made, call } = scripted(failure);
    await t.rejects(call(), failure);
    t.equal(made.calls, 1);
  }
});

t.test('retryingTransport stops waiting for a retry when the caller aborts the call', async (t) => {
  const { made, call } = scripted(tooManyRequests('busy', 60));
  const giveUp = new AbortController();
  const answer = call(giveUp.signal);
  setImmediate(() => giveUp.abort());
  await t.rejects(answer, { message: 'busy' });
  t.equal(made.calls, 1);
});
