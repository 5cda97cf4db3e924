/**
 * Checks that the simulator is deterministic: the same seed gives the same trace, and a different seed gives a
 * different trace.
 */
import { assert } from '@flotilla/base';
import t from 'tap';
import { runSeedsInThread } from './support/run-seeds.ts';

const [first, second, other] = await runSeedsInThread([3, 3, 4]);
assert(first !== undefined && second !== undefined && other !== undefined, 'each run has a report');

t.test('running the same simulator seed twice produces an identical trace', async (t) => {
  t.equal(first.violation, undefined);
  t.ok(first.counts, 'enough happened for the run to prove something');
  t.equal(second.traceHash, first.traceHash);
  t.same(second.trace, first.trace);
  t.equal(second.happened, first.happened);
});

t.test('different simulator seeds produce different traces', async (t) => {
  t.not(other.traceHash, first.traceHash);
});
