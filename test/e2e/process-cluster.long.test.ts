/**
 * Runs many end-to-end tests against one shared cluster with the process runtime. The tests run concurrently, each in
 * its own namespace.
 */
import t from 'tap';
import { testHandshakes } from './security/handshakes.ts';
import { longTimeouts, smallCluster, startCluster } from '../support/cluster.ts';
import { missingTools } from '../support/tools.ts';
import { testAddons } from './workloads/addons.ts';
import { testAutoscaler } from './workloads/autoscaler.ts';
import { testCapacity } from './workloads/capacity.ts';
import { testCronJob, testDaemonSet, testStatefulSet } from './workloads/controllers.ts';
import { testVerbs } from './workloads/verbs.ts';

t.test(
  'workloads, add-ons and CLI commands work in a cluster with the process runtime',
  { skip: missingTools('kubectl', 'etcdctl'), jobs: 6 },
  async (t) => {
    const cluster = await startCluster(t, { ...smallCluster, ...longTimeouts, kubelets: 3 });
    const others = Promise.all([
      t.test('the store, the API server and the kubelet refuse TLS session resumption and renegotiation', (t) =>
        testHandshakes(t, cluster),
      ),
      t.test('the HPA scales up under load', async (t) =>
        testAutoscaler(t, await cluster.createNamespace('autoscaler')),
      ),
      t.test(
        'the capacity add-on provides vertical pod autoscaling and batch resources in a cluster with the process runtime',
        async (t) => testCapacity(t, await cluster.createNamespace('capacity')),
      ),
      t.test("flotilla's kubectl-style commands behave like those of kubectl", async (t) =>
        testVerbs(t, await cluster.createNamespace('verbs')),
      ),
      t.test('a DaemonSet runs a pod on each node, and completes a rolling update', async (t) =>
        testDaemonSet(t, await cluster.createNamespace('daemon-set')),
      ),
      t.test('a CronJob creates Jobs on schedule, and a Job can be created from it manually', async (t) =>
        testCronJob(t, await cluster.createNamespace('cron-job')),
      ),
    ]);
    await t.test('a StatefulSet runs a replicated key-value store', async (t) =>
      testStatefulSet(t, await cluster.createNamespace('stateful-set'), others),
    );
    await others;
    await t.test('add-ons can be enabled and disabled in a running cluster', async (t) =>
      testAddons(t, await cluster.createNamespace('addons')),
    );
  },
);
