/** Storage as a chart expects it: a StatefulSet claims volumes without naming a class, and finds its data again. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { trySandbox } from '@flotilla/kubelet';
import t from 'tap';
import { smallCluster, startCluster } from '../support/cluster.ts';
import { missingTools } from '../support/tools.ts';
import { until } from '../support/until.ts';

const trial = await trySandbox();
const skip = trial.works ? missingTools('kubectl') : `${trial.reason}; ${trial.remedy}`;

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

t.test(
  'members of a StatefulSet have volumes that outlive their pods, and go with their claims',
  { skip },
  async (t) => {
    const cluster = await startCluster(t, { ...smallCluster, runtime: 'sandbox', kubelets: 2 });
    const { kubectl } = cluster;
    const file = join(cluster.directory, 'db.json');
    writeFileSync(file, JSON.stringify(statefulSet));
    await kubectl('apply', '-f', file);
    const isLogged = (pod: string, text: string) => async () => (await kubectl('logs', pod)).stdout === text;
    await until('both members have written', isLogged('db-1', 'db-1\n'));
    await kubectl('delete', 'pod', 'db-0');
    await until('the first one finds what it wrote', isLogged('db-0', 'db-0\ndb-0\n'));
    t.match((await kubectl('get', 'storageclass')).stdout, /standard \(default\) +flotilla.dev\/local-path/);

    const volumes = async (): Promise<string> => (await kubectl('get', 'pv', '-o', 'name')).stdout;
    t.equal((await volumes()).trim().split('\n').length, 2);
    await kubectl('delete', '-f', file);
    await until('the volumes are gone', async () => (await volumes()) === '');
  },
);
