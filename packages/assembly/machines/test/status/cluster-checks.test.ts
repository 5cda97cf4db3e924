/** Tests which nodes and volumes the health checks of a cluster of machines consider, and how they fail. */
import { configMaps, persistentVolumes } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { create } from '@flotilla/api-client/test/support/objects';
import { createManualClock } from '@flotilla/base';
import { day, noon } from '@flotilla/base/test/support/clocks';
import t from 'tap';
import { checkMachines } from '../../dist/status/cluster-checks.js';
import { addNode, merge, signal } from '../support/bench.ts';

function createCluster() {
  const server = createMemoryServer();
  const [api, access] = [server.client(), { server: 'http://127.0.0.1:1' }];
  const context = { api, access, timeoutMs: 60_000, clock: createManualClock(noon), signal };
  const causesOf = async (...codes: readonly string[]) =>
    (await checkMachines(context, () => Promise.resolve([]))).findings
      .filter(({ code }) => codes.includes(code))
      .map(({ cause }) => cause);
  return { server, api, causesOf };
}

t.test('old snapshots and expiring certificates are reported only for Ready nodes', async (t) => {
  const { api, causesOf } = createCluster();
  const past = new Date(noon - day).toISOString();
  const annotations = { 'flotilla.dev/certificates-expire': past, 'flotilla.dev/last-snapshot': past };
  await addNode(api, 'up', { annotations });
  await addNode(api, 'down', { annotations, ready: 'False' });
  t.strictSame(await causesOf('certificate-expiring', 'snapshot-failing'), [
    'a certificate of up expires soon and was not renewed',
    'up has missed its scheduled snapshots',
  ]);
});

t.test("a claim's failed backup is reported only while backups are scheduled", async (t) => {
  for (const schedule of [undefined, { interval: '1h', sinceMs: noon }]) {
    const { api, causesOf } = createCluster();
    await create(api, persistentVolumes, {
      metadata: { name: 'v', annotations: { 'flotilla.dev/backup-records': '[{"outcome":"failed"}]' } },
      spec: {
        capacity: { storage: '1Gi' },
        accessModes: ['ReadWriteOnce'],
        hostPath: { path: '/v' },
        claimRef: { namespace: 'default', name: 'data' },
      },
    });
    const bound = merge({ status: { phase: 'Bound' } });
    await api.resource(persistentVolumes).patch({ name: 'v' }, bound, { subresource: 'status' });
    const data = { backups: JSON.stringify({ schedule, podsAwaitingHook: [] }) };
    await create(api, configMaps, { metadata: { namespace: 'kube-system', name: 'flotilla-status' }, data });
    t.strictSame(await causesOf('backup-failing'), schedule ? ['claim default/data was not backed up'] : []);
  }
});

t.test('a check whose request fails is named as not checked, and does not blame the schedule', async (t) => {
  const { server, causesOf } = createCluster();
  server.intercept = () => Promise.reject(new Error('no quorum'));
  t.strictSame(
    (await causesOf('not-checked', 'snapshot-failing')).slice(-3),
    ['virtual address', 'snapshots', 'backups'].map((what) => `did not check the ${what}: no quorum`),
  );
});
