/**
 * These tests check how a command enables the Compose add-on, and how a real API server handles the add-on's
 * CustomResourceDefinition and admission policy.
 */
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { addonSettings, configMaps, forbidden, notFound } from '@flotilla/api';
import type { MemoryCall } from '@flotilla/api-client';
import { startCluster } from '@flotilla/apiserver/test/support/cluster';
import { enableCompose } from '@flotilla/compose';
import { stackServiceDefinition, writersPolicy } from '@flotilla/compose/controller';
import { createHurriedClock, createServer } from '../support/memory-cluster.ts';

/**
 * Runs `enableCompose` against an in-memory API server. `reject` is called with each API call and the time waited so
 * far, and may return an error to fail that call.
 */
function enabling(reject: (call: MemoryCall, waitedMs: number) => Error | false, signal?: AbortSignal) {
  const [server, clock] = [createServer(), createHurriedClock()];
  server.intercept = (call) => {
    const error = reject(call, clock.waitedMs());
    if (error) throw error;
  };
  return { server, clock, done: enableCompose(server.client(), signal, clock) };
}

const unserved = ({ ref }: MemoryCall) => ref.resource === 'stackservices' && notFound(ref, '');
const denied = ({ ref }: MemoryCall) => forbidden(ref, '', 'no rights');

await t.test(
  'enableCompose enables the add-on only once, and waits until the API server serves StackServices',
  async (t) => {
    const { server, clock, done } = enabling((call, waitedMs) => waitedMs < 300 && unserved(call));
    await done;
    t.equal(clock.waitedMs(), 300);
    t.strictSame((await server.client().resource(configMaps).get(addonSettings)).data, { compose: 'enabled' });
    const verbs: string[] = [];
    server.intercept = ({ verb }) => void verbs.push(verb);
    await enableCompose(server.client());
    t.strictSame(verbs, ['get', 'list']);
  },
);

await t.test(
  'enableCompose fails if the add-on has not started within two minutes, and fails immediately if the user may not enable the add-on',
  async (t) => {
    const disabled = (advice: string) => ({
      code: 'ADDON_DISABLED',
      message: `the cluster does not run the compose add-on; ${advice}`,
    });
    const [admin, user] = [enabling(unserved), enabling((call) => unserved(call) || denied(call))];
    await Promise.all([
      t.rejects(admin.done, disabled('it did not start: see `flotilla logs`')),
      t.rejects(user.done, disabled('ask an administrator to run `flotilla addons enable compose`')),
    ]);
    t.strictSame([admin.clock.waitedMs(), user.clock.waitedMs()], [120_000, 0]);
  },
);

await t.test(
  'enableCompose tolerates Forbidden responses, but fails if the API server is unreachable or the call is aborted',
  async (t) => {
    await t.resolves(enabling(denied).done);
    for (const resource of ['configmaps', 'stackservices'])
      await t.rejects(enabling(({ ref }) => ref.resource === resource && new Error('unreachable')).done, {
        message: 'unreachable',
      });
    await t.rejects(enabling(unserved, AbortSignal.abort(new Error('interrupted'))).done, { message: 'interrupted' });
  },
);

await t.test('the StackService CRD and its admission policy work on a real API server', async (t) => {
  const cluster = await startCluster();
  t.teardown(() => cluster.stop());
  const [admin, user] = [cluster.client(), cluster.client(await cluster.authority.client('user', []))];
  const path = '/apis/compose.flotilla.dev/v1alpha1/namespaces/default/stackservices';
  const [rbac, admission] = ['/apis/rbac.authorization.k8s.io/v1', '/apis/admissionregistration.k8s.io/v1'];
  const { metadata } = writersPolicy;
  const service = (name: string) => ({
    apiVersion: 'compose.flotilla.dev/v1alpha1',
    kind: 'StackService',
    metadata: { name },
    spec: { task: { image: 'i' } },
  });
  const rules = [{ verbs: ['*'], apiGroups: ['compose.flotilla.dev'], resources: ['*'] }];
  await admin.create(`${rbac}/clusterroles`, { metadata, rules });
  await admin.create(`${rbac}/clusterrolebindings`, {
    metadata,
    roleRef: { kind: 'ClusterRole', name: metadata.name },
    subjects: [{ kind: 'User', name: 'user' }],
  });
  await admin.create(`${admission}/validatingadmissionpolicies`, writersPolicy);
  await admin.create(`${admission}/validatingadmissionpolicybindings`, {
    metadata,
    spec: { policyName: metadata.name, validationActions: ['Deny'] },
  });
  t.equal(
    (await admin.create('/apis/apiextensions.k8s.io/v1/customresourcedefinitions', stackServiceDefinition)).code,
    201,
  );
  await until(async () => (await admin.create(path, service('web'))).code !== 404);

  await t.test('the table output of a StackService shows its phase, replica counts and update state', async (t) => {
    await admin.patch(`${path}/web/status`, {
      status: { phase: 'Running', replicas: { ready: 1, desired: 2 }, update: { state: 'updating' } },
    });
    const table = await admin.send(path, { headers: { accept: 'application/json;as=Table;v=v1;g=meta.k8s.io' } });
    const { columnDefinitions } = JSON.parse(table.text) as { columnDefinitions: { name: string }[] };
    t.strictSame(
      columnDefinitions.map(({ name }) => name),
      ['Name', 'Phase', 'Ready', 'Desired', 'Update', 'Age'],
    );
    t.match(table.json.rows[0]?.cells, ['web', 'Running', 1, 2, 'updating', /^\d+s$/]);
  });

  await t.test(
    'only a user who may create Deployments, Jobs and the other objects generated from a StackService may change its spec or status',
    async (t) => {
      const refusal = (resource: string) => ({
        code: 403,
        message: `a StackService makes ${resource}, which this user may not create in this namespace`,
      });
      t.match((await user.create(path, service('own'))).json, refusal('deployments'));
      t.match((await user.patch(`${path}/web`, { spec: { replicas: 2 } })).json, refusal('deployments'));
      t.match((await user.patch(`${path}/web/status`, { status: { phase: 'Ready' } })).json, refusal('deployments'));
      t.equal((await user.patch(`${path}/web`, { metadata: { labels: { a: 'b' } } })).code, 200);
      const mayCreate = async (...resources: readonly string[]) => {
        await admin.patch(`${rbac}/clusterroles/${metadata.name}`, {
          rules: [...rules, { verbs: ['create'], apiGroups: ['', 'apps', 'batch', 'networking.k8s.io'], resources }],
        });
        return user.create(path, service('own'));
      };
      const workloads = ['deployments', 'daemonsets', 'jobs', 'services', 'networkpolicies'];
      t.match((await mayCreate(...workloads)).json, refusal('persistentvolumeclaims'));
      t.equal((await mayCreate(...workloads, 'persistentvolumeclaims')).code, 201);
    },
  );
});
