/**
 * These tests run the Compose controller against the in-memory API server, with only the permissions of its role. No
 * other controller runs, so the tests write the objects and statuses that those controllers would write.
 */
import t, { type Test } from 'tap';
import {
  type KubeObject,
  type PodStatus,
  daemonSets,
  deployments,
  events,
  forbidden,
  jobs,
  networkPolicies,
  nodes,
  persistentVolumeClaims,
  pods,
  services,
} from '@flotilla/api';
import { type MemoryCall, type ResourceType, clientOver } from '@flotilla/api-client';
import { createManualClock } from '@flotilla/base';
import { type StackServiceSpec, stackServices } from '@flotilla/compose';
import { type ComposeControllerOptions, controllerRules, startComposeController } from '@flotilla/compose/controller';
import { createServer, settle } from '../support/memory-cluster.ts';
import { node, nowMs, podStatus, retention, selector, spec } from '../support/objects.ts';

const namespace = 'shop';
const once = { restart: { condition: 'none' } } as const;

const grants = controllerRules.flatMap(({ verbs, apiGroups = [], resources = [] }) =>
  resources.map((resource) => ({ resource: [resource, ...apiGroups.filter(Boolean)].join('.'), verbs })),
);

async function startCell(t: Test, options: Pick<ComposeControllerOptions, 'host'> = {}) {
  const clock = createManualClock(nowMs);
  const server = createServer(clock);
  const api = server.client();
  /** The controller's writes, excluding status updates, each as `VERB RESOURCE`. */
  const writes: string[] = [];
  const faults = { reject: (_call: MemoryCall): Error | undefined => undefined, statusWrites: 0 };
  const { transport } = server.client();
  const checked =
    <Rest extends unknown[], Result>(
      verb: MemoryCall['verb'],
      call: (ref: MemoryCall['ref'], ...rest: Rest) => Result,
    ) =>
    (ref: MemoryCall['ref'], ...rest: Rest): Result => {
      const resource = [[ref.resource, ref.subresource].filter(Boolean).join('/'), ref.group].filter(Boolean).join('.');
      if (ref.resource === 'leases') return call(ref, ...rest);
      if (!grants.some((grant) => grant.resource === resource && grant.verbs.includes(verb)))
        t.fail(`the role lacks ${verb} ${resource}`);
      if (ref.subresource) faults.statusWrites++;
      else if (['create', 'update', 'delete'].includes(verb)) writes.push(`${verb} ${ref.resource}`);
      const error = faults.reject({ verb, ref, body: rest[0] });
      return error ? (Promise.reject(error) as Result) : call(ref, ...rest);
    };
  const verbs = ['get', 'list', 'watch', 'create', 'update', 'patch', 'delete'] as const;
  const guarded = Object.fromEntries(
    verbs.map((verb) => [verb, checked(verb, transport[verb] as (ref: MemoryCall['ref']) => unknown)]),
  );
  const client = clientOver({ ...transport, ...guarded }, { fieldManager: 'compose', fence: undefined });
  const controller = startComposeController({
    client,
    identity: 'test',
    leaseTtlSeconds: 1_000_000,
    clock,
    ...options,
  });
  t.teardown(() => controller.close());

  const pass = async (ms = 0): Promise<void> => {
    await clock.advance(ms);
    await settle();
  };
  await pass();
  const patch = async (type: ResourceType, name: string, body: object, subresource?: 'status'): Promise<void> => {
    const place = type.namespaced ? { namespace, name } : { name };
    await api
      .resource(type)
      .patch(place, { type: 'application/merge-patch+json', body }, subresource ? { subresource } : {});
    await pass();
  };
  const create = async (type: ResourceType, metadata: KubeObject['metadata'], fields: object = {}): Promise<void> => {
    const apiVersion = [type.group, type.version].filter(Boolean).join('/');
    await api.resource(type).create({ apiVersion, kind: type.kind, metadata: { namespace, ...metadata }, ...fields });
    await pass();
  };
  const status = async (name = 'web') => (await api.resource(stackServices).get({ namespace, name })).status ?? {};
  return {
    api,
    server,
    writes,
    faults,
    pass,
    patch,
    create,
    status,
    list: async <T extends KubeObject>(type: ResourceType<T>) => (await api.resource(type).list()).items,
    async verdict(name = 'web'): Promise<string> {
      const { phase, message } = await status(name);
      return message ? `${phase}: ${message}` : `${phase}`;
    },
    async write(next: StackServiceSpec, name = 'web'): Promise<void> {
      const { apiVersion, kind } = stackServices;
      const body = { apiVersion, kind, metadata: { namespace, name }, spec: next };
      await api
        .resource(stackServices)
        .patch(body.metadata, { type: 'application/apply-patch+yaml', body, force: true });
      await pass();
    },
    /** Adds a pod of the current revision of `web`. */
    async addPod(name: string, reported: PodStatus): Promise<void> {
      const labels = { ...selector, 'compose.flotilla.dev/revision': (await status()).revision ?? '' };
      await create(pods, { name, labels }, { spec: { containers: [{ name: 'web', image: 'i' }] } });
      await patch(pods, name, { status: reported }, 'status');
    },
  };
}

await t.test(
  "the Compose controller's RBAC role does not allow reading Secrets, changing a StackService's spec or deleting a PersistentVolumeClaim",
  async (t) => {
    const owned = [
      'deployments.apps',
      'daemonsets.apps',
      'jobs.batch',
      'services',
      'networkpolicies.networking.k8s.io',
    ];
    t.strictSame(Object.fromEntries(grants.map(({ resource, verbs }) => [resource, verbs.join(' ')])), {
      'stackservices.compose.flotilla.dev': 'list watch delete',
      'stackservices/status.compose.flotilla.dev': 'update',
      events: 'list watch',
      namespaces: 'list watch',
      nodes: 'list watch',
      pods: 'list watch',
      persistentvolumeclaims: 'get create',
      ...Object.fromEntries(owned.map((resource) => [resource, 'get list watch create update delete'])),
    });
  },
);

await t.test(
  "the Compose controller creates a service's NetworkPolicy before its workload, and stops writing once the service is ready",
  async (t) => {
    const cell = await startCell(t);
    await cell.write(spec({ networks: [{ name: 'a' }] }));
    t.strictSame(cell.writes.splice(0), [
      'create networkpolicies',
      'create services',
      'create services',
      'create deployments',
    ]);
    const [service] = await cell.list(stackServices);
    const { apiVersion, kind } = stackServices;
    for (const type of [networkPolicies, services, deployments] as readonly ResourceType[]) {
      const [object] = await cell.list(type);
      t.strictSame(object?.metadata.ownerReferences, [
        { apiVersion, kind, name: 'web', uid: service?.metadata.uid, controller: true },
      ]);
    }
    t.equal(await cell.verdict(), 'Starting');
    await cell.addPod('web-1', podStatus.ready());
    t.equal(await cell.verdict(), 'Ready');
    const { statusWrites } = cell.faults;
    await cell.patch(deployments, 'web', { metadata: { annotations: { note: 'mine' } } });
    await cell.pass(60_000);
    t.strictSame([cell.writes, cell.faults.statusWrites], [[], statusWrites]);
  },
);

await t.test(
  'after a spec change, the Compose controller updates, replaces and deletes objects, and keeps annotations added by others',
  async (t) => {
    const cell = await startCell(t, { host: { address: '127.0.0.1', hasNftables: false } });
    const task = { networks: [{ name: 'a' }] };
    await cell.write(spec(task));
    t.equal((await cell.list(services)).length, 1, 'without nftables there is no virtual IP');
    await cell.patch(deployments, 'web', { metadata: { annotations: { note: 'mine' } } });
    cell.writes.length = 0;
    await cell.write(spec({ ...task, image: 'j' }));
    t.strictSame(cell.writes.splice(0), ['update deployments']);
    t.hasStrict(await cell.list(deployments), [
      { metadata: { annotations: { note: 'mine' } }, spec: { template: { spec: { containers: [{ image: 'j' }] } } } },
    ]);

    const uid = (await cell.list(deployments))[0]?.metadata.uid;
    const deletions: unknown[] = [];
    cell.faults.reject = ({ verb, body }) => void (verb === 'delete' && deletions.push(body));
    await cell.write(spec(task, { mode: 'global' }));
    t.strictSame(cell.writes, ['delete deployments', 'create daemonsets']);
    t.strictSame(deletions, [{ propagationPolicy: 'Background', preconditions: { uid } }]);
  },
);

await t.test('the Compose controller restores a workload that someone else has scaled or deleted', async (t) => {
  const cell = await startCell(t);
  await cell.write(spec({}, { replicas: 2 }));
  await cell.patch(deployments, 'web', { spec: { replicas: 5 } });
  t.equal((await cell.list(deployments))[0]?.spec.replicas, 2);
  await cell.api.resource(deployments).delete({ namespace, name: 'web' });
  await cell.pass();
  t.equal((await cell.list(deployments)).length, 1);
});

await t.test(
  'the Compose controller does not recreate the objects of a terminating StackService, and deletes a Deployment with a finalizer only once',
  async (t) => {
    const cell = await startCell(t);
    const held = { metadata: { finalizers: ['example.com/held'] } };
    await cell.write(spec());
    await cell.patch(deployments, 'web', held);
    cell.writes.length = 0;
    await cell.write(spec({}, { stopped: true }));
    await cell.patch(stackServices, 'web', held);
    await cell.api.resource(stackServices).delete({ namespace, name: 'web' });
    await cell.pass();
    await cell.api.resource(services).delete({ namespace, name: 'web' });
    await cell.pass();
    t.strictSame(cell.writes, ['delete deployments']);
  },
);

await t.test(
  "the Compose controller changes only a Job's parallelism in place, and replaces outdated Jobs one at a time",
  async (t) => {
    const cell = await startCell(t);
    for (const maxConcurrent of [1, 2])
      await cell.write(spec({}, { mode: 'replicated-job', replicas: 3, maxConcurrent }));
    t.hasStrict(await cell.list(jobs), [{ metadata: { generation: 2 }, spec: { completions: 3, parallelism: 2 } }]);
    for (const image of ['old', 'new']) await cell.write(spec({ ...once, image }, { replicas: 3 }), 'db');
    const ofDb = (await cell.list(jobs)).filter(({ metadata }) => metadata.name.startsWith('db'));
    t.strictSame(ofDb.map(({ spec }) => spec.template.spec?.containers[0]?.image ?? '').sort(), ['new', 'old', 'old']);
  },
);

await t.test(
  'the Compose controller creates the claim of an anonymous volume once, just before the workload that mounts it',
  async (t) => {
    const cell = await startCell(t);
    const withImage = (image: string) =>
      spec(
        {
          image,
          retention,
          mounts: [
            { type: 'volume', target: '/a' },
            { type: 'tmpfs', target: '/t' },
          ],
        },
        { replicas: 2, update: { parallelism: 0 } },
      );
    await cell.write(withImage('old'));
    const replica = ['create persistentvolumeclaims', 'create deployments'];
    t.strictSame(cell.writes.splice(0), ['create networkpolicies', 'create services', ...replica, ...replica]);
    await cell.write(withImage('new'));
    t.strictSame(cell.writes, ['create deployments', 'create deployments', 'delete deployments', 'delete deployments']);
    t.strictSame(
      (await cell.list(persistentVolumeClaims)).map(({ metadata }) => metadata.name).sort(),
      (await cell.status()).anonymousVolumes?.map(({ claim }) => claim),
    );
  },
);

await t.test(
  'if the API server rejects a write, the Compose controller fails the service, skips later writes and retries after 5 s',
  async (t) => {
    const cell = await startCell(t);
    cell.faults.reject = ({ verb, ref }) =>
      verb === 'create' && ref.resource === 'services' ? forbidden(ref, 'web', 'exceeded quota') : undefined;
    await cell.write(spec());
    t.equal(await cell.verdict(), 'Failed: services "web" is forbidden: exceeded quota');
    cell.faults.reject = () => undefined;
    await cell.pass(4999);
    t.strictSame(await cell.list(deployments), []);
    await cell.pass(1);
    t.strictSame([await cell.verdict(), (await cell.list(deployments)).length], ['Starting', 1]);
  },
);

await t.test(
  'the Compose controller retries a write without failing the service if the API server is down or the namespace is terminating',
  async (t) => {
    const terminating = forbidden({ group: '', resource: 'services' }, 'web', 'terminating', [
      { reason: 'NamespaceTerminating', message: '' },
    ]);
    for (const error of [new Error('unreachable'), terminating]) {
      const cell = await startCell(t);
      cell.faults.reject = ({ verb, ref }) => (verb === 'create' && ref.resource === 'services' ? error : undefined);
      await cell.write(spec());
      t.equal((await cell.status()).phase, undefined);
      cell.faults.reject = () => undefined;
      await cell.pass(1000);
      t.equal(await cell.verdict(), 'Starting');
    }
  },
);

await t.test(
  'a StackService fails if a Service that it does not own already has its name, unless that Service belonged to an earlier StackService of that name',
  async (t) => {
    const cell = await startCell(t);
    const owner = (kind: string, name: string) => [
      { apiVersion: stackServices.apiVersion, kind, name, uid: 'earlier', controller: true },
    ];
    const cases = [
      ['plain', undefined, 'Failed: Service plain exists, and is not part of this service'],
      ['kind', owner('Other', 'kind'), 'Failed: Service kind exists, and is not part of this service'],
      ['name', owner('StackService', 'other'), 'Failed: Service name exists, and is not part of this service'],
      ['again', owner('StackService', 'again'), 'undefined'],
    ] as const;
    for (const [name, ownerReferences, verdict] of cases) {
      await cell.create(
        services,
        { name, ownerReferences, labels: { 'compose.flotilla.dev/service': name } },
        { spec: { ports: [{ port: 1 }] } },
      );
      await cell.write(spec(), name);
      t.equal(await cell.verdict(name), verdict);
    }
    t.strictSame(new Set(cell.writes), new Set(['create networkpolicies', 'create services']));
  },
);

await t.test(
  'the Compose controller rolls back an update if the API server rejects the new workload as invalid',
  async (t) => {
    const cell = await startCell(t);
    const update = { failureAction: 'rollback' } as const;
    await cell.write(spec({}, { update }));
    await cell.addPod('web-1', podStatus.ready());
    await cell.write(spec({ dnsSearch: ['not a domain'] }, { update }));
    t.match(await cell.status(), {
      phase: 'Ready',
      currentSpec: { task: { dnsSearch: undefined } },
      update: { state: 'rollback_completed', message: /^update rolled back: Deployment.apps "web" is invalid/ },
    });
  },
);

await t.test(
  'the Compose controller completes an update when the monitor period ends, without any further event',
  async (t) => {
    const cell = await startCell(t);
    for (const image of ['old', 'new']) await cell.write(spec({ image }));
    await cell.addPod('web-1', podStatus.ready(0));
    await cell.pass(5999);
    t.equal((await cell.status()).update?.state, 'updating');
    await cell.pass(1);
    t.equal((await cell.status()).update?.state, 'completed');
  },
);

await t.test('the Compose controller starts a service as soon as its dependency is healthy', async (t) => {
  const cell = await startCell(t);
  await cell.write(spec({}, { dependsOn: [{ service: 'web', condition: 'healthy' }] }), 'proxy');
  await cell.write(spec());
  t.equal(await cell.verdict('proxy'), 'Waiting: waiting for web to be healthy');
  await cell.addPod('web-1', podStatus.ready());
  t.equal(await cell.verdict('proxy'), 'Starting');
});

await t.test(
  "a StackService fails while another StackService's load balancer uses the same published port, and recovers when the port is released",
  async (t) => {
    const cell = await startCell(t);
    const published = spec({}, { ports: [{ target: 1, published: 80 }] });
    for (const name of ['web', 'rival']) await cell.write(published, name);
    const serve = (ports?: readonly object[]) =>
      cell.patch(
        services,
        'web-published',
        { status: { loadBalancer: { ingress: [{ ip: '10.0.0.1', ports }] } } },
        'status',
      );
    await serve();
    t.equal(await cell.verdict('rival'), 'Starting');
    await serve([{ port: 80, protocol: 'TCP' }]);
    t.strictSame(
      [await cell.verdict(), await cell.verdict('rival')],
      ['Starting', 'Failed: port 80/TCP is already published by another service'],
    );
    await cell.write(spec());
    t.equal(await cell.verdict('rival'), 'Starting');
  },
);

await t.test(
  'the Compose controller marks a service as Failed when its Job or DaemonSet has a FailedCreate Event',
  async (t) => {
    const cell = await startCell(t);
    await cell.write(spec(once), 'job');
    await cell.write(spec({}, { mode: 'global' }), 'global');
    const report = ({ kind, metadata: { name, uid } }: KubeObject, reason: string) =>
      cell.create(
        events,
        { name: `${name}.${reason.toLowerCase()}` },
        { involvedObject: { kind, namespace, name, uid }, reason, message: reason },
      );
    await report(
      { apiVersion: 'apps/v1', kind: 'ReplicaSet', metadata: { name: 'other', uid: 'other' } },
      'FailedCreate',
    );
    for (const [name, type] of [
      ['job', jobs],
      ['global', daemonSets],
    ] as const) {
      for (const workload of await cell.list(type as ResourceType)) {
        await report(workload, 'SuccessfulCreate');
        t.equal(await cell.verdict(name), 'Starting');
        await report(workload, 'FailedCreate');
      }
      t.equal(await cell.verdict(name), 'Failed: FailedCreate');
    }
  },
);

await t.test(
  'the Compose controller adds and removes the Jobs of a global job as nodes, their roles and their taints change',
  async (t) => {
    const cell = await startCell(t);
    const count = async () => (await cell.list(jobs)).length;
    await cell.write(spec({ placement: { constraints: ['node.role==worker'] } }, { mode: 'global-job' }));
    for (const name of ['n1', 'n2', 'n3']) await cell.api.resource(nodes).create({ ...node(name), metadata: { name } });
    await cell.pass();
    t.equal(await count(), 3);
    await cell.patch(nodes, 'n1', { metadata: { labels: { 'node-role.kubernetes.io/control-plane': '' } } });
    t.equal(await count(), 2);
    await cell.patch(nodes, 'n2', { spec: { taints: [{ key: 'reserved', effect: 'NoSchedule' }] } });
    t.equal(await count(), 1);
    await cell.api.resource(nodes).delete({ name: 'n3' });
    await cell.pass();
    t.equal(await count(), 0);
  },
);

await t.test(
  'the Compose controller deletes a completed one-off StackService with removeAfterSeconds, and keeps other completed services',
  async (t) => {
    const cell = await startCell(t);
    await cell.write(spec(once, { oneOff: { service: 'web', removeAfterSeconds: 5 } }));
    await cell.write(spec(once), 'other');
    await cell.pass(1000);
    for (const { metadata } of await cell.list(jobs))
      await cell.patch(jobs, metadata.name, { status: { succeeded: 1 } }, 'status');
    t.strictSame([await cell.verdict(), await cell.verdict('other')], ['Completed', 'Completed']);
    await cell.pass(5000);
    t.strictSame(
      (await cell.list(stackServices)).map(({ metadata }) => metadata.name),
      ['other'],
    );
  },
);

await t.test('the Compose controller leaves a StackService alone until its restore is complete', async (t) => {
  const { create, patch, writes } = await startCell(t);
  await create(stackServices, { name: 'web', labels: { 'flotilla.dev/restoring': 'true' } }, { spec: spec() });
  t.strictSame(writes, []);
  await patch(stackServices, 'web', { metadata: { labels: null } });
  t.not(writes.length, 0);
});
