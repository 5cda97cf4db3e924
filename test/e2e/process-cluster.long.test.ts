/** One cluster of the process runtime. Its subjects run concurrently, each in its own namespace. */
import t from 'tap';
import { testHandshakes } from './security/handshakes.ts';
import { longTimeouts, smallCluster, startCluster } from './support/cluster.ts';
import { missingTools } from './support/tools.ts';
import { testAddons } from './workloads/addons.ts';
import { testAutoscaler } from './workloads/autoscaler.ts';
import { testCapacity } from './workloads/capacity.ts';
import { testCronJob, testDaemonSet, testStatefulSet } from './workloads/controllers.ts';
import { testVerbs } from './workloads/verbs.ts';

t.test('a cluster whose pods are processes', { skip: missingTools('kubectl', 'etcdctl'), jobs: 6 }, async (t) => {
  const cluster = await startCluster(t, { ...smallCluster, ...longTimeouts, kubelets: 3 });
  const others = Promise.all([
    t.test('no server resumes a TLS session or renegotiates', (t) => testHandshakes(t, cluster)),
    t.test('the HPA scales up under load', async (t) => testAutoscaler(t, await cluster.createNamespace('autoscaler'))),
    t.test('the add-on `capacity`', async (t) => testCapacity(t, await cluster.createNamespace('capacity'))),
    t.test('our verbs do as kubectl does', async (t) => testVerbs(t, await cluster.createNamespace('verbs'))),
    t.test('a DaemonSet runs on each node, and is rolled', async (t) =>
      testDaemonSet(t, await cluster.createNamespace('daemon-set')),
    ),
    t.test('a CronJob creates Jobs on schedule, and one is created from it by hand', async (t) =>
      testCronJob(t, await cluster.createNamespace('cron-job')),
    ),
  ]);
  await t.test('a StatefulSet runs a store', async (t) =>
    testStatefulSet(t, await cluster.createNamespace('stateful-set'), others),
  );
  await others;
  await t.test('add-ons', async (t) => testAddons(t, await cluster.createNamespace('addons')));
});
