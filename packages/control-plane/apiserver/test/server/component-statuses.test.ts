/**
 * Tests `kubectl get componentstatuses`, which derives the health of the control plane components from the store and
 * from their Leases.
 */
import t from 'tap';
import { startCluster } from '../support/cluster.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const client = cluster.client();
const path = '/api/v1/componentstatuses';
const accept = 'application/json;as=Table;g=meta.k8s.io;v=v1';

function lease(name: string, renewedMs: number) {
  const renewTime = new Date(renewedMs).toISOString().replace('Z', '000Z');
  return { metadata: { name }, spec: { holderIdentity: 'a', leaseDurationSeconds: 3_600, renewTime } };
}

t.test(
  'the ComponentStatus API reports the health of the controller manager, the scheduler and the store',
  async (t) => {
    const leases = '/apis/coordination.k8s.io/v1/namespaces/kube-system/leases';
    await client.create(leases, lease('kube-scheduler', Date.now()));
    await client.create(leases, lease('kube-controller-manager', Date.parse('2026-01-01T00:00:00Z')));
    const { json } = await client.send(path, { headers: { accept } });
    t.hasStrict(json.rows, [
      {
        cells: [
          'controller-manager',
          'Unhealthy',
          'kube-controller-manager has no active leader since 2026-01-01T00:00:00.000000Z',
          '',
        ],
      },
      { cells: ['etcd-0', 'Healthy', 'ok', ''] },
      { cells: ['scheduler', 'Healthy', 'ok', ''] },
    ]);
    const one = await client.get(`${path}/scheduler`);
    t.strictSame(one.json, {
      apiVersion: 'v1',
      kind: 'ComponentStatus',
      metadata: { name: 'scheduler' },
      conditions: [{ type: 'Healthy', status: 'True', message: 'ok' }],
    });
    t.equal(one.headers['warning'], '299 - "v1 ComponentStatus is deprecated in v1.19+"');
  },
);

t.test('ComponentStatuses can be selected by name, and cannot be created, watched or deleted', async (t) => {
  const { json } = await client.get(`${path}?fieldSelector=metadata.name%3Detcd-0`);
  t.match(json, { kind: 'ComponentStatusList', items: [{ metadata: { name: 'etcd-0' } }] });
  t.equal(json.items.length, 1);
  t.equal((await client.get(`${path}/nobody`)).code, 404);
  t.equal((await client.create(path, { metadata: { name: 'x' } })).code, 405);
  t.equal((await client.get(`${path}?watch=1`)).code, 405);
  t.equal((await client.remove(`${path}/scheduler`)).code, 405);
});
