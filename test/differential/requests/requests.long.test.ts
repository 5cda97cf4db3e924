/**
 * Tests that kube-apiserver and Flotilla's API server give the same responses to the same requests.
 * docs/internals/conformance.md describes this comparison under `make differential`.
 */
import { seed, sized } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { controlPlaneMissing } from '../../support/control-plane/control-plane.ts';
import { skipWithout } from '../../support/programs.ts';
import { realCases } from './cases.ts';
import { compareCases, describeFindings, formatSummary } from './findings.ts';
import { seeds } from './seeds.ts';
import { startOurServer } from './servers.ts';
import { listWitnesses } from './witness-case.ts';

/**
 * The cases to run. A small test run has the fixed cases that demonstrate the accepted differences from
 * Kubernetes, and one short case for each object in `seeds.yaml`.
 */
const selection = sized<{ only?: number[]; writes: number }>({
  small: { only: [...listWitnesses(seeds), ...seeds.keys()], writes: 12 },
  full: { writes: 24 },
});

void t.test(
  'the API server accepts and rejects the same requests as kube-apiserver, and returns the same objects and managedFields',
  { skip: controlPlaneMissing() || skipWithout('upstream') },
  async (t) => {
    const send = await startOurServer(t, seeds);
    const outcome = await compareCases({ cases: realCases(t, { seed, seeds, ...selection }), send, requests: 100_000 });
    t.comment(`SEED=${seed}: ${formatSummary(outcome)}`);
    t.same(describeFindings(outcome, 'failure'), [], 'no difference but those in test/differential/accepted.md');
    t.same(outcome.tally.describeUnwitnessed(), [], 'every accepted difference still exists');
    t.same(outcome.tally.describeExcesses(outcome.requests), [], 'no accepted difference exceeds its share');
    t.ok(outcome.succeeded > outcome.requests / 2, 'most requests are valid');
  },
);
