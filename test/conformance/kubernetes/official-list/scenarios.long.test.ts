/**
 * Runs the scenarios of this folder on Flotilla, and on the real Kubernetes, where a failure means that the scenario is
 * wrong. To select some, set for example `TAP_GREP=/Flotilla/ SCENARIO='DNS|proxy'`.
 */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t from 'tap';
import { controlPlaneMissing } from '../../../support/control-plane/control-plane.ts';
import { skipWithout } from '../../../support/programs.ts';
import { missingTools } from '../../../support/tools.ts';
import { apiScenarios } from './api.ts';
import { startFlotilla, startKubernetes } from './clusters.ts';
import { networkScenarios } from './network.ts';
import { nodeScenarios } from './node.ts';
import { Session } from './session.ts';
import { volumeScenarios } from './volumes.ts';
import { workloadScenarios } from './workloads.ts';

const chosen = new RegExp(process.env['SCENARIO'] ?? '');
const scenarios = [volumeScenarios, nodeScenarios, networkScenarios, workloadScenarios, apiScenarios]
  .flatMap((group) => Object.entries(group))
  .filter(([title]) => chosen.test(title));
const missing = fullSizeOnly.skip || controlPlaneMissing() || missingTools('curl', 'dig');

for (const [name, start] of Object.entries({ Flotilla: startFlotilla, 'the real Kubernetes': startKubernetes })) {
  const skip = missing || (start === startKubernetes && skipWithout('add-ons'));
  void t.test(`${name} passes the conformance scenarios`, { skip, jobs: 8 }, async (t) => {
    const cluster = await start(t);
    await Promise.all(
      scenarios.map(([title, run], index) =>
        t.test(title, { buffered: true }, async (t) => {
          const s = new Session(t, cluster, `scenario-${index}`);
          await s.create('namespaces', s.namespace);
          t.teardown(() => s.send('DELETE', `namespaces/${s.namespace}`));
          await s.has('serviceaccounts/default', { kind: 'ServiceAccount' });
          await run(s, t);
        }),
      ),
    );
  });
}
