/** Tests the Events that the PersistentVolume binder records for a claim with WaitForFirstConsumer binding. */
import { persistentVolumeClaims, pods, storageClasses } from '@flotilla/api';
import t from 'tap';
import { clusterWith } from '../support/cluster.ts';
import { readEvents } from '../support/events.ts';

t.test('a WaitForFirstConsumer PVC gets a WaitForPodScheduled Event that names its unscheduled pod', async (t) => {
  const cluster = await clusterWith(t, ['persistentvolume-binder-controller']);
  const { client, clock } = cluster;
  await client.resource(storageClasses).create({
    apiVersion: 'storage.k8s.io/v1',
    kind: 'StorageClass',
    metadata: { name: 'late' },
    provisioner: 'example.com/disks',
    volumeBindingMode: 'WaitForFirstConsumer',
  });
  const metadata = { namespace: 'default', name: 'db' };
  const spec = {
    storageClassName: 'late',
    accessModes: ['ReadWriteOnce'],
    resources: { requests: { storage: '1Gi' } },
  };
  await client
    .resource(persistentVolumeClaims)
    .create({ apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata, spec });
  await clock.advance(100);
  t.equal((await readEvents(cluster, 'WaitForFirstConsumer')).length, 1);

  const volumes = [{ name: 'data', persistentVolumeClaim: { claimName: 'db' } }];
  const containers = [{ name: 'db', image: 'db' }];
  await client.resource(pods).create({ apiVersion: 'v1', kind: 'Pod', metadata, spec: { containers, volumes } });
  await clock.advance(100);
  t.same(await readEvents(cluster, 'WaitForPodScheduled'), [
    'PersistentVolumeClaim db: waiting for pod db to be scheduled',
  ]);
});
