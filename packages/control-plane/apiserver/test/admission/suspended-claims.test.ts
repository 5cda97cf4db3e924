/** Tests the warning for the deletion of a claim that has filled its disk. */
import { localProvisioner, provisionedByAnnotation, suspendedClaimsAnnotation } from '@flotilla/api';
import t from 'tap';
import { startCluster } from '../support/cluster.ts';

t.test('deleting a claim warns only if a node has suspended it', async (t) => {
  const cluster = await startCluster();
  t.teardown(() => cluster.stop());
  const [admin, claims] = [cluster.client(), '/api/v1/namespaces/default/persistentvolumeclaims'];
  const [accessModes, capacity] = [['ReadWriteOnce'], { storage: '1Gi' }];
  await admin.create('/api/v1/nodes', {
    metadata: { name: 'a', annotations: { [suspendedClaimsAnnotation]: 'default/hog' } },
  });
  const warnings: unknown[] = [];
  for (const name of ['db', 'hog']) {
    await admin.create('/api/v1/persistentvolumes', {
      metadata: { name, annotations: { [provisionedByAnnotation]: localProvisioner } },
      spec: { accessModes, capacity, hostPath: { path: `/v/${name}_1` }, persistentVolumeReclaimPolicy: 'Delete' },
    });
    await admin.create(claims, {
      metadata: { name },
      spec: { accessModes, resources: { requests: capacity }, volumeName: name },
    });
    warnings.push((await admin.remove(`${claims}/${name}`)).headers['warning']);
  }
  t.equal(warnings[0], undefined);
  t.match(warnings[1], /claim default\/hog has filled its disk.*volume purge/);
});
