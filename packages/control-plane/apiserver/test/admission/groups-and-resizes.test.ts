/** Tests the admission of PodGroups, and of resizes that a pod's node can't carry out. */
import t from 'tap';
import { type Response, startCluster } from '../support/cluster.ts';
import { pod, pods } from '../support/objects.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const client = cluster.client();
const outcome = ({ code, json }: Response): string => (code < 300 ? 'accepted' : json.message);

t.test('a new PodGroup gets the priority of its class and a protection finalizer', async (t) => {
  await client.create('/apis/scheduling.k8s.io/v1/priorityclasses', { metadata: { name: 'high' }, value: 7 });
  const create = (spec: object) =>
    client.create('/apis/scheduling.k8s.io/v1beta1/namespaces/default/podgroups', {
      metadata: { generateName: 'a-' },
      spec: { schedulingPolicy: { basic: {} }, ...spec },
    });
  t.has((await create({ priorityClassName: 'high' })).json, {
    metadata: { finalizers: ['scheduling.k8s.io/podgroup-protection'] },
    spec: { priority: 7 },
  });
  t.has((await create({})).json, { spec: { priority: 0 } });
  t.match(
    outcome(await create({ priority: 7 })),
    'priority set in the pod group (7) must match the priority computed (0)',
  );
  t.match(outcome(await create({ priorityClassName: 'none' })), 'no PriorityClass with name none was found');
});

t.test(
  "a resize is rejected if it exceeds the pod's node, or needs a feature that the node does not declare",
  async (t) => {
    await client.create('/api/v1/nodes', {
      metadata: { name: 'n1' },
      status: { allocatable: { cpu: '2', memory: '1Gi' } },
    });
    await client.create(pods, pod('a', { nodeName: 'n1', resources: { requests: { cpu: '1' } } }));
    const resize = (cpu: string) => client.patch(`${pods}/a/resize`, { spec: { resources: { requests: { cpu } } } });
    t.match(outcome(await resize('2')), 'pod update requires features InPlacePodLevelResourcesVerticalScaling');
    await client.patch('/api/v1/nodes/n1/status', {
      status: { declaredFeatures: ['InPlacePodLevelResourcesVerticalScaling'] },
    });
    t.equal(outcome(await resize('2')), 'accepted');
    const { json } = await resize('2001m');
    t.match(json.message, "node didn't have enough allocatable resources: cpu, requested: 2001, allocatable: 2000");
    t.same(json.details.causes, [{ reason: 'NodeCapacity' }]);
  },
);
