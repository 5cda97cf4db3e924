/**
 * Sends the same random requests to the store and to a real etcd, and checks that the responses are equal field by
 * field.
 */
import { isDeepStrictEqual } from 'node:util';
import { seed, sized } from '@flotilla/base/test/support/test-run';
import fc from 'fast-check';
import t, { type Test } from 'tap';
import { connectService, kvService, leaseService, openChannel, largestMessageBytes } from '@flotilla/wire';
import { createStore } from '@flotilla/mvcc';
import { askEndpoint, comparable, expectedAnswers, ourAnswer, withOneAnswer } from './support/differential.ts';
import { hasEtcd, startEtcd } from './support/etcd.ts';
import { faultyOperation } from './support/faulty-operations.ts';
import { type OperationAt, operation } from './support/operations.ts';
import { execute } from './support/server.ts';

const skip = hasEtcd ? false : 'there is no etcd';

t.test('the store gives the same responses as a real etcd to random requests', { skip }, async (t) => {
  await compare(t, operation, sized({ small: 1000, full: 4000 }));
});

t.test('for a request with several problems, the store returns the same error as a real etcd', { skip }, async (t) => {
  await compare(t, faultyOperation, sized({ small: 500, full: 2000 }));
});

async function compare(t: Test, drawn: fc.Arbitrary<OperationAt>, count: number): Promise<void> {
  const etcd = await startEtcd();
  const channel = openChannel({ target: etcd.target, maxReceiveBytes: largestMessageBytes });
  t.teardown(async () => {
    channel.close();
    await etcd.stop();
  });
  const clients = { ...connectService(channel, kvService), ...connectService(channel, leaseService) };
  const store = createStore();
  const expected = expectedAnswers(etcd.level);
  let differing: unknown;
  for (const operationAt of fc.sample(drawn, { seed, numRuns: count })) {
    const asked = withOneAnswer(operationAt(store.revision), etcd.level);
    const theirs = comparable(asked, await askEndpoint(clients, asked));
    const ours = expected(asked, comparable(asked, ourAnswer(asked, execute(store, asked))));
    if (isDeepStrictEqual(ours, theirs)) continue;
    differing = { seed, level: etcd.level, asked: JSON.stringify(asked), ours, theirs };
    break;
  }
  t.same(differing, undefined, 'no answer differs');
}
