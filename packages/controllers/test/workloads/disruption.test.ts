import { podDisruptionBudgets, pods, replicaSets } from '@flotilla/api';
import { podOfTemplate } from '@flotilla/controllers';
import t from 'tap';
import { clusterWith, webDeployment } from '../support/cluster.ts';

t.test('a budget follows the size of an owner, although no pod changes', async (t) => {
  const { client, clock } = await clusterWith(t, ['disruption-controller']);
  const metadata = { namespace: 'default', name: 'web' };
  const { selector, template } = webDeployment().spec;
  const [sets, budgets] = [client.resource(replicaSets), client.resource(podDisruptionBudgets)];
  const spec = { replicas: 1, selector, template };
  const set = await sets.create({ apiVersion: 'apps/v1', kind: 'ReplicaSet', metadata, spec });
  await client.resource(pods).create(podOfTemplate(set, template, 'web-1'));
  const limit = { selector, minAvailable: '50%' };
  await budgets.create({ apiVersion: 'policy/v1', kind: 'PodDisruptionBudget', metadata, spec: limit });
  await clock.advance(1000);
  await sets.update({ ...set, spec: { ...set.spec, replicas: 4 } });
  await clock.advance(1000);
  t.match((await budgets.get(metadata)).status, { expectedPods: 4, desiredHealthy: 2 });
});
