/**
 * Tests StackServices (the `compose` add-on) in a cluster with the sandbox runtime. It covers the behavior that needs
 * real pods or the real API server's admission.
 */
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import {
  configMaps,
  namespaces,
  persistentVolumeClaims,
  roleBindings,
  roles,
  serviceAccounts,
  serviceLabel,
} from '@flotilla/api';
import { createApiClient, loadKubeconfig } from '@flotilla/api-client';
import {
  type Phase,
  type StackService,
  type StackServiceSpec,
  type Task,
  enableCompose,
  stackServices,
} from '@flotilla/compose';
import { skipWithout } from '../../support/programs.ts';
import type { Cluster } from '../../support/cluster.ts';
import { kubectlOutput, tryFetchText } from '../../support/objects.ts';
import { testSwarm } from './swarm.ts';
import { webImage, writeWebImage } from './web-image.ts';

export async function testStackServices(t: Test, cluster: Cluster): Promise<void> {
  const { namespace } = cluster;
  const access = await loadKubeconfig(cluster.kubeconfig);
  const api = createApiClient({ ...access, transport: 'rest' });
  t.teardown(() => api.close());
  const resource = api.resource(stackServices);
  const objectOf = (name: string, task: Partial<Task>, spec: Partial<StackServiceSpec> = {}): StackService => ({
    apiVersion: stackServices.apiVersion,
    kind: stackServices.kind,
    metadata: { namespace, name },
    spec: { ...spec, task: { image: webImage, environment: { PAGE: name }, ...task } },
  });
  const statusOf = async (name: string) => (await resource.get({ namespace, name })).status ?? {};
  const untilPhase = (name: string, phase: Phase) =>
    until(`${name} is ${phase}`, async () => (await statusOf(name)).phase === phase, { pauseMs: 200 });
  const sh = async (name: string, script: string): Promise<string> => {
    const pod = await kubectlOutput(cluster, 'get', 'pod', '-l', `${serviceLabel}=${name}`, '-o', 'name');
    return (await cluster.kubectl('exec', pod.trim(), '--', 'sh', '-c', script)).stdout.trim();
  };

  await t.rejects(resource.list(), /could not find the requested resource/, 'it is off by default');
  t.equal((await cluster.flotilla('image', 'load', await writeWebImage(cluster.directory))).code, 0);
  await enableCompose(api);
  await api
    .resource(configMaps)
    .create({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { namespace, name: 'motd' }, data: { text: 'hello' } });
  await api.resource(persistentVolumeClaims).create({
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { namespace, name: 'data' },
    spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } },
  });
  const data = { type: 'volume', source: 'data', target: '/data' } as const;
  const services = [
    objectOf('db', {
      user: 'app',
      environment: { PAGE: 'db', SICK: 'yes', LITERAL: '$(PAGE) $$' },
      mounts: [data],
      files: [{ kind: 'ConfigMap', name: 'motd', key: 'text', target: '/data/motd' }],
      networks: [{ name: 'back', aliases: ['My_DB', 'db.example.com'], internal: true }],
    }),
    objectOf(
      'migrate',
      { user: 'app', command: ['rm', '/data/link'], mounts: [data], restart: { condition: 'none' } },
      { dependsOn: [{ service: 'db', condition: 'healthy' }] },
    ),
    objectOf(
      'app',
      { mounts: [{ ...data, readOnly: true }], user: 'app', networks: [{ name: 'front' }, { name: 'back' }] },
      { dependsOn: [{ service: 'migrate', condition: 'completed' }], ports: [{ target: 80, hostIP: '127.0.0.1' }] },
    ),
    objectOf('front', { networks: [{ name: 'front' }] }, { ports: [{ target: 80 }] }),
  ];
  for (const service of services) await resource.create(service);

  await t.test(
    "a StackService's container runs as a user named in its image, and an empty volume is filled with the image's files",
    async (t) => {
      await untilPhase('db', 'Running');
      const script = 'id -u; id -g; stat -c "%a %u" /data /data/deep/seed; cat /data/link /data/motd; echo " $LITERAL"';
      t.equal(await sh('db', script), '1001\n1002\n750 1001\n640 1001\nfrom the imagehello $(PAGE) $$');
    },
  );

  await t.test(
    "a StackService with dependsOn waits until its dependency passes the image's HEALTHCHECK, or has completed",
    async (t) => {
      t.match(await statusOf('migrate'), { phase: 'Waiting', message: 'waiting for db to be healthy' });
      await sh('db', 'touch /tmp/healthy');
      await untilPhase('app', 'Ready');
      t.equal((await statusOf('migrate')).phase, 'Completed');
      t.equal(await sh('app', 'ls /data'), 'deep\nmotd', 'a volume that is not empty is left alone');
    },
  );

  await t.test('StackServices can resolve and connect to each other only if they share a network', async (t) => {
    await untilPhase('front', 'Ready');
    const ask = (from: string, ...names: string[]) =>
      sh(from, `for name in ${names.join(' ')}; do busybox timeout 2 wget -qO- $name || echo no; done`);
    await until('app reaches all', () => ask('app', 'db', 'my_db', 'db.example.com', 'front'), {
      equals: 'db\ndb\ndb\nfront',
    });
    await until('front reaches app, but not db', () => ask('front', 'app', 'db'), { equals: 'app\nno' });
    await until('db has no egress', () => ask('db', 'app', 'front'), { equals: 'app\nno' });
    t.match(
      await sh('front', 'busybox nslookup -type=a my_db.front.1.' + namespace + '.net.cluster.local'),
      'NXDOMAIN',
    );
  });

  await t.test(
    "a StackService's name resolves to a stable virtual IP, except in the StackService's own pod, where it resolves to the pod IP",
    async (t) => {
      const addressOf = async (from: string, name: string) =>
        /\(([\d.]+):80\)/.exec(await sh(from, `busybox wget -O /dev/null ${name} 2>&1`))?.[1];
      const address = await addressOf('front', 'app');
      const podAddress = await sh('app', 'busybox hostname -i');
      t.not(address, podAddress);
      t.same([await addressOf('app', 'app'), await addressOf('front', 'tasks.app')], [podAddress, podAddress]);
      await kubectlOutput(cluster, 'delete', 'pod', '-l', `${serviceLabel}=app`);
      await until('the address answers again', () => sh('front', `wget -qO- ${address}`), {
        equals: 'app',
        pauseMs: 200,
      });
    },
  );

  await t.test('the published ports of a StackService answer on the host', async (t) => {
    for (const name of ['app', 'front']) {
      const port = (await statusOf(name)).ports?.[0]?.published;
      await until(`${name} answers`, async () => (await tryFetchText(`http://127.0.0.1:${port}`)).trim() === name);
      t.ok(port, 'the status names the port');
    }
  });

  await t.test("a StackService cannot be used to bypass its creator's RBAC permissions or Pod Security", async (t) => {
    const metadata = { namespace, name: 'writer' };
    const rbac = 'rbac.authorization.k8s.io';
    const rules = [{ verbs: ['create'], apiGroups: [stackServices.group, 'apps', 'batch', ''], resources: ['*'] }];
    await api.resource(serviceAccounts).create({ apiVersion: 'v1', kind: 'ServiceAccount', metadata });
    await api.resource(roles).create({ apiVersion: `${rbac}/v1`, kind: 'Role', metadata, rules });
    await api.resource(roleBindings).create({
      apiVersion: `${rbac}/v1`,
      kind: 'RoleBinding',
      metadata,
      roleRef: { apiGroup: rbac, kind: 'Role', name: 'writer' },
      subjects: [{ kind: 'ServiceAccount', ...metadata }],
    });
    const token = (await kubectlOutput(cluster, 'create', 'token', 'writer')).trim();
    const writer = createApiClient({
      server: access.server,
      tls: { ca: access.tls?.ca ?? '' },
      token,
      transport: 'rest',
    });
    t.teardown(() => writer.close());
    await t.rejects(
      writer.resource(stackServices).create(objectOf('mine', {})),
      /makes networkpolicies, which this user may not create/,
    );

    const body = { metadata: { labels: { 'pod-security.kubernetes.io/enforce': 'baseline' } } };
    await api.resource(namespaces).patch({ name: namespace }, { type: 'application/merge-patch+json', body });
    for (const condition of ['any', 'none'] as const) {
      await resource.create(objectOf(condition, { privileged: true, restart: { condition } }));
      await untilPhase(condition, 'Failed');
      t.match((await statusOf(condition)).message, 'violates PodSecurity');
    }
  });

  await t.test(
    'the docker CLI manages Swarm stacks and services in the cluster',
    { skip: skipWithout('docker-cli') },
    (t) => testSwarm(t, cluster),
  );

  await t.test(
    "deleting StackServices deletes the objects that they created, but keeps the user's PersistentVolumeClaim",
    async (t) => {
      await kubectlOutput(cluster, 'delete', 'stackservices', '--all');
      const left = () => kubectlOutput(cluster, 'get', 'all,networkpolicies', '-o', 'name');
      await until('nothing is left', left, { equals: '' });
      t.match(await kubectlOutput(cluster, 'get', 'pvc', 'data'), 'Bound');
    },
  );
}
