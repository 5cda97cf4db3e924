/** kube-apiserver and ours answer the same requests alike. `make differential` with the same `SEED` and `CASE` shows a difference in full. */
import { seed, sized } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { controlPlaneMissing } from '../../control-plane/control-plane.ts';
import { realCases } from './cases.ts';
import { compareCases, describeFindings, summaryOf } from './findings.ts';
import { seeds } from './seeds.ts';
import { startOurServer } from './servers.ts';

/** The small size has a case for each object of `seeds.yaml`. */
const requests = sized({ small: 2_500, full: 100_000 });

void t.test('verdicts, objects and managers are those of Kubernetes', { skip: controlPlaneMissing() }, async (t) => {
  const send = await startOurServer(t, seeds);
  const outcome = await compareCases({ cases: realCases(t, { seed, seeds }), send, requests });
  t.comment(`SEED=${seed}: ${summaryOf(outcome)}`);
  t.same(describeFindings(outcome, 'failure'), [], 'no difference but those in docs/divergence.md');
  t.ok(outcome.succeeded > requests / 2, 'most requests are valid');
});
