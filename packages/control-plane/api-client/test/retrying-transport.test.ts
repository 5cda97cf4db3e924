import { forbidden, tooManyRequests } from '@flotilla/api';
import type { Transport } from '@flotilla/api-client';
import { createManualClock, seededRandomness } from '@flotilla/base';
import t from 'tap';
import { retryingTransport } from '../dist/transport/retrying-transport.js';

const ref = { group: '', version: 'v1', resource: 'pods', namespace: 'default' };
const resource = { group: '', resource: 'pods' };

/** Fails as often as there are failures, then answers. */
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

t.test('a call that a busy server refused is made again after the time that the server says', async (t) => {
  const { made, clock, call } = scripted(tooManyRequests('busy', 2), tooManyRequests('busy', 1));
  const answer = call();
  await clock.advance(1_900);
  t.equal(made.calls, 1);
  await clock.advance(1_200);
  t.equal(made.calls, 2);
  await clock.advance(1_600);
  t.equal(await answer, 'made');
});

t.test('other refusals are final, and so is one without a time', async (t) => {
  for (const failure of [forbidden(resource, 'p', 'no'), tooManyRequests('a budget keeps the pod', 0)]) {
    const { made, call } = scripted(failure);
    await t.rejects(call(), failure);
    t.equal(made.calls, 1);
  }
});

t.test('whoever gives up waits no longer', async (t) => {
  const { made, call } = scripted(tooManyRequests('busy', 60));
  const giveUp = new AbortController();
  const answer = call(giveUp.signal);
  setImmediate(() => giveUp.abort());
  await t.rejects(answer, { message: 'busy' });
  t.equal(made.calls, 1);
});
