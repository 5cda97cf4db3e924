import { assert } from '@flotilla/base';
import t from 'tap';
import { runSeedsInThread } from './support/run-seeds.ts';

const [first, second, other] = await runSeedsInThread([3, 3, 4]);
assert(first !== undefined && second !== undefined && other !== undefined, 'each run has a report');

t.test('a seed is replayed exactly', async (t) => {
  t.equal(first.violation, undefined);
  t.ok(first.counts, 'enough happened for the run to prove something');
  t.equal(second.traceHash, first.traceHash);
  t.same(second.trace, first.trace);
  t.equal(second.happened, first.happened);
});

t.test('another seed is another run', async (t) => {
  t.not(other.traceHash, first.traceHash);
});
