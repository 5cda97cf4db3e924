/**
 * Tests storage as a typical Helm chart uses it: a StatefulSet claims volumes without naming a StorageClass, and a
 * recreated pod finds its data again.
 */
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import type { Cluster } from '../../support/cluster.ts';
import { apply, kubectlOutput, untilReady } from '../../support/objects.ts';

const statefulSet = {
  apiVersion: 'apps/v1',
  kind: 'StatefulSet',
  metadata: { name: 'db' },
  spec: {
    replicas: 2,
    serviceName: 'db',
    selector: { matchLabels: { app: 'db' } },
    persistentVolumeClaimRetentionPolicy: { whenDeleted: 'Delete' },
    template: {
      metadata: { labels: { app: 'db' } },
      spec: {
        terminationGracePeriodSeconds: 0,
        containers: [
          {
            name: 'db',
            image: 'none',
            command: ['sh', '-c', 'echo $HOSTNAME >> /data/starts; cat /data/starts; exec sleep 1d'],
            volumeMounts: [{ name: 'data', mountPath: '/data' }],
          },
        ],
      },
    },
    volumeClaimTemplates: [
      {
        metadata: { name: 'data' },
        spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
      },
    ],
  },
};

export async function testStorage(t: Test, cluster: Cluster): Promise<void> {
  const { kubectl } = cluster;
  await apply(cluster, statefulSet);
  await untilReady(cluster, 2, 'app=db');
  const isLogged = (pod: string, text: string) => async () => (await kubectl('logs', pod)).stdout === text;
  await until('both members have written', isLogged('db-1', 'db-1\n'));
  await kubectl('delete', 'pod', 'db-0');
  await untilReady(cluster, 2, 'app=db');
  await until('the first one finds what it wrote', isLogged('db-0', 'db-0\ndb-0\n'));
  t.match((await kubectl('get', 'storageclass')).stdout, /standard \(default\) +flotilla.dev\/local-path/);

  const own = `jsonpath={.items[?(@.spec.claimRef.namespace=="${cluster.namespace}")].metadata.name}`;
  const volumes = (): Promise<string> => kubectlOutput(cluster, 'get', 'pv', '-o', own);
  t.equal((await volumes()).split(' ').length, 2);
  await kubectl('delete', 'statefulset', 'db');
  await until('the volumes are gone', volumes, { equals: '' });
}
