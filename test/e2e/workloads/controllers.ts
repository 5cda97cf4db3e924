/**
 * End-to-end tests of the DaemonSet, CronJob and StatefulSet controllers, with real processes and kubectl. The
 * StatefulSet runs a store of three `flotilla store` members. This is a strict test, because a member that lost its
 * name or its volume could not rejoin, and data would be lost.
 */
import type { Pod } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { type Cluster, flotillaCommand, runCommand } from '../../support/cluster.ts';
import { apply, isReady, kubectlOutput, listPods, untilReady } from '../../support/objects.ts';

const members = ['store-0', 'store-1', 'store-2'];
const [clientPort, peerPort] = [12_379, 12_380];
const selector = { matchLabels: { app: 'store' } };
const timeout = '--timeout=300s';

/**
 * Returns a Service for one member of the store. The process runtime has no cluster DNS, so the Service's cluster IP
 * gives the member an address that outlives its pod.
 */
const serviceOf = (name: string): object => ({
  apiVersion: 'v1',
  kind: 'Service',
  metadata: { name },
  spec: {
    selector: { 'statefulset.kubernetes.io/pod-name': name },
    publishNotReadyAddresses: true,
    ports: [
      { name: 'client', port: clientPort },
      { name: 'peer', port: peerPort },
    ],
  },
});

/**
 * Returns the shell script that starts a store member. `$$$$` becomes the shell's `$$`, because Kubernetes reduces `$$`
 * to `$` in a container's command.
 */
const scriptOf = (addresses: readonly string[]): string => `
  echo $$$$ > "$CONTAINER_ROOT/data/pid"
  case $HOSTNAME in ${members.map((name, i) => `${name}) own=${addresses[i]};;`).join(' ')} esac
  exec '${process.execPath}' '${flotillaCommand}' store --name $HOSTNAME --data-dir "$CONTAINER_ROOT/data/member" \\
    --listen-client-urls http://$POD_IP:${clientPort} --advertise-client-urls http://$own:${clientPort} \\
    --listen-peer-urls http://$POD_IP:${peerPort} --initial-advertise-peer-urls http://$own:${peerPort} \\
    --initial-cluster ${members.map((name, i) => `${name}=http://${addresses[i]}:${peerPort}`).join(',')}`;

const storeAt = (addresses: readonly string[]): object => ({
  apiVersion: 'apps/v1',
  kind: 'StatefulSet',
  metadata: { name: 'store' },
  spec: {
    replicas: members.length,
    // Start the pods in parallel, because no member becomes ready until a majority is running.
    podManagementPolicy: 'Parallel',
    selector,
    template: {
      metadata: { labels: selector.matchLabels },
      spec: {
        affinity: {
          podAntiAffinity: {
            requiredDuringSchedulingIgnoredDuringExecution: [
              { labelSelector: selector, topologyKey: 'kubernetes.io/hostname' },
            ],
          },
        },
        containers: [
          {
            name: 'store',
            image: 'none',
            command: ['sh', '-c', scriptOf(addresses)],
            env: [{ name: 'POD_IP', valueFrom: { fieldRef: { fieldPath: 'status.podIP' } } }],
            readinessProbe: {
              httpGet: { path: '/readyz', port: clientPort },
              periodSeconds: 1,
              timeoutSeconds: 10,
              failureThreshold: 30,
            },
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
});

const agent = {
  apiVersion: 'apps/v1',
  kind: 'DaemonSet',
  metadata: { name: 'agent' },
  spec: {
    selector: { matchLabels: { app: 'agent' } },
    template: {
      metadata: { labels: { app: 'agent' } },
      spec: {
        terminationGracePeriodSeconds: 0,
        containers: [{ name: 'agent', image: 'none', command: ['sleep', '1d'] }],
      },
    },
  },
};

const printing = { name: 'count', image: 'none', command: ['sh', '-c', 'echo index $JOB_COMPLETION_INDEX'] };
const counting = {
  completionMode: 'Indexed',
  completions: 3,
  parallelism: 2,
  template: { spec: { restartPolicy: 'Never', containers: [printing] } },
};
const cronJobOf = (name: string, schedule: string): object => ({
  apiVersion: 'batch/v1',
  kind: 'CronJob',
  metadata: { name },
  spec: { schedule, concurrencyPolicy: 'Forbid', jobTemplate: { spec: counting } },
});

const uidsOf = (pods: readonly Pod[]): readonly unknown[] => pods.map(({ metadata }) => metadata.uid);

export async function testDaemonSet(t: Test, cluster: Cluster): Promise<void> {
  const kubectl = (...args: string[]): Promise<string> => kubectlOutput(cluster, ...args);
  await apply(cluster, agent);
  await kubectl('rollout', 'status', 'daemonset/agent', timeout);
  const before = await untilReady(cluster, 3, 'app=agent');
  await kubectl('rollout', 'restart', 'daemonset/agent');
  await kubectl('rollout', 'status', 'daemonset/agent', timeout);
  const after = await untilReady(cluster, 3, 'app=agent');
  t.equal(new Set(after.map(({ spec }) => spec.nodeName)).size, 3);
  t.equal(new Set(uidsOf([...before, ...after])).size, 6);
}

export async function testCronJob(t: Test, cluster: Cluster): Promise<void> {
  const kubectl = (...args: string[]): Promise<string> => kubectlOutput(cluster, ...args);
  await apply(cluster, cronJobOf('often', '@every 1s'), cronJobOf('never', '0 0 30 2 *'));
  await kubectl('create', 'job', 'by-hand', '--from=cronjob/never');
  // kubectl creates the Job without `blockOwnerDeletion`, so the CronJob's deletion would not wait for it.
  const blocking = [{ op: 'add', path: '/metadata/ownerReferences/0/blockOwnerDeletion', value: true }];
  await kubectl('patch', 'job/by-hand', '--type=json', '-p', JSON.stringify(blocking));
  await kubectl('wait', 'job/by-hand', '--for=condition=Complete', timeout);
  const lines = (await kubectl('logs', '-l', 'job-name=by-hand')).trim().split('\n');
  t.same(lines.sort(), ['index 0', 'index 1', 'index 2']);
  await kubectl('wait', 'cronjob/often', '--for=jsonpath={.status.lastSuccessfulTime}', timeout);
  await kubectl('delete', 'cronjob', 'often', 'never', '--cascade=foreground', timeout);
  t.equal(await kubectl('get', 'jobs,pods', '-l', 'job-name', '-o', 'name'), '');
}

/**
 * Tests a StatefulSet that runs a store of three members. The last step drains nodes, so it first waits for `others`,
 * the tests that run concurrently in the same cluster.
 */
export async function testStatefulSet(t: Test, cluster: Cluster, others: Promise<unknown>): Promise<void> {
  const kubectl = (...args: string[]): Promise<string> => kubectlOutput(cluster, ...args);
  await apply(cluster, ...members.map(serviceOf));
  const addresses = (await kubectl('get', 'svc', ...members, '-o', 'jsonpath={.items[*].spec.clusterIP}')).split(' ');
  const etcdctl = (member: number, ...args: string[]) =>
    runCommand('etcdctl', [`--endpoints=${addresses[member]}:${clientPort}`, ...args]);
  const written: string[] = [];
  const write = async (key: string): Promise<void> => {
    await until(`"${key}" is written`, async () => (await etcdctl(0, 'put', key, '')).code, { equals: 0 });
    written.push(key);
  };
  const untilWhole = async (): Promise<readonly Pod[]> => {
    await kubectl('rollout', 'status', 'statefulset/store', timeout);
    const pods = await untilReady(cluster, members.length, 'app=store');
    for (const [member, name] of members.entries()) {
      await until(`${name} has all that was written`, async () => {
        const { code, stdout } = await etcdctl(member, 'get', '--prefix', '', '--keys-only');
        return code === 0 && written.every((key) => stdout.split('\n').includes(key));
      });
    }
    return pods;
  };

  await t.test('a rolling restart of a StatefulSet replaces all three store members without losing data', async (t) => {
    await apply(cluster, storeAt(addresses));
    const before = await untilWhole();
    await write('first');
    await kubectl('rollout', 'restart', 'statefulset/store');
    t.equal(new Set(uidsOf([...before, ...(await untilWhole())])).size, 6);
  });

  await t.test(
    'a store member that is removed by scaling its StatefulSet down rejoins and catches up after scaling up',
    async (t) => {
      await kubectl('scale', 'statefulset/store', '--replicas=2');
      const left = await untilReady(cluster, 2, 'app=store');
      t.same(
        left.map(({ metadata }) => metadata.name),
        ['store-0', 'store-1'],
      );
      await write('without store-2');
      await kubectl('scale', 'statefulset/store', '--replicas=3');
      await untilWhole();
    },
  );

  await t.test('a store member in a StatefulSet is restarted after it is killed, and catches up', async () => {
    // Ignore the result of this exec, which may fail because its command kills the container.
    await cluster.kubectl('exec', 'store-1', '--', 'sh', '-c', 'kill -9 $(cat "$CONTAINER_ROOT/data/pid")');
    await write('after the kill');
    await kubectl('wait', 'pod/store-1', '--for=jsonpath={.status.containerStatuses[0].restartCount}=1', timeout);
    await untilWhole();
  });

  await t.test(
    "a PodDisruptionBudget allows one node to be drained, and blocks a second drain that would break the store's quorum",
    async (t) => {
      await others;
      await kubectl('create', 'pdb', 'store', '--selector=app=store', '--min-available=2');
      const [, second, third] = (await untilWhole()).map(({ spec }) => spec.nodeName ?? '');
      await kubectl('wait', 'pdb/store', '--for=jsonpath={.status.disruptionsAllowed}=1', timeout);
      t.match(await kubectl('drain', third ?? '', '--ignore-daemonsets', timeout), /pod\/store-2 evicted/u);
      await until('a drain is refused', async () => {
        const { code, stderr } = await cluster.kubectl('drain', second ?? '', '--ignore-daemonsets', '--timeout=1s');
        if (code === 0) throw new Error('a second member was evicted');
        return stderr.includes("would violate the pod's disruption budget");
      });
      t.equal((await listPods(cluster, 'app=store')).filter(isReady).length, 2);
      await write('while drained');
      await kubectl('uncordon', second ?? '', third ?? '');
      await untilWhole();
    },
  );
}
