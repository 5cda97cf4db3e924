/**
 * Tests how the multicluster add-on deploys templates and Helm charts, and how it isolates tenants. The tests use the
 * real kubectl and helm against a default `flotilla up` cluster that has joined itself as a child cluster.
 */
import { once } from 'node:events';
import {
  copyFileSync,
  mkdirSync,
  mkdtempSync,
  chmodSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import {
  type KubeObject,
  clusterRoles,
  configMaps,
  deepEqual,
  deployments,
  horizontalPodAutoscalers,
  jobs,
  persistentVolumeClaims,
  resourceQuotas,
  secrets,
  services,
  statefulSets,
} from '@flotilla/api';
import { type ResourceType, createApiClient, isForbidden, loadKubeconfig, unlessNotFound } from '@flotilla/api-client';
import type { JsonObject } from '@flotilla/base';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import * as addon from '@flotilla/multicluster';
import * as apps from '@flotilla/multicluster/apps';
import t from 'tap';
import { kubernetesProgram, programPath, skipWithout } from '../../support/programs.ts';
import { runCommand, startCluster } from '../../support/cluster.ts';
import { missingTools } from '../../support/tools.ts';

const web = { namespace: 'shop', name: 'web' };
const shadow = <T extends KubeObject>(type: ResourceType<T>): ResourceType<T> => ({
  ...type,
  group: 'shadow',
  version: 'v1alpha1',
});
const app = (kind: string, metadata: KubeObject['metadata'], spec: object) => ({
  apiVersion: 'apps.clusternet.io/v1alpha1',
  kind,
  metadata,
  spec,
});
const subscription = (name: string, ...feeds: readonly KubeObject[]) =>
  app('Subscription', { ...web, name }, { subscribers: [{ clusterAffinity: {} }], feeds: feeds.map(apps.toFeed) });
const secret = (namespace: string) => ({
  apiVersion: 'v1',
  kind: 'Secret',
  metadata: { namespace, name: 'key' },
  stringData: { username: 'me', password: 'secret' },
});
const merge = (body: object) => ({ type: 'application/merge-patch+json', body }) as const;

const chartFiles = {
  'Chart.yaml': '{apiVersion: v2, name: greeter, version: 1.0.0}',
  'values.yaml': '{greeting: hello, extra: default}',
  'templates/map.yaml':
    'apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: {{ .Release.Name }}\n  annotations:\ndata: {{ toJson .Values }}',
  'templates/claims.yaml': `{{ range list "data" .Values.extra }}{{ if . }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: {{ . }}}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}, storageClassName: "", volumeName: {{ . }}}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: {{ . }}}
spec: {accessModes: [ReadWriteOnce], capacity: {storage: 1Mi}, hostPath: {path: /never-mounted}}
{{ end }}{{ end }}`,
  'templates/invalid.yaml':
    '{{ if .Values.invalid }}\napiVersion: v1\nkind: Service\nmetadata: {name: invalid}\nspec: {ports: [{port: 0}]}\n{{ end }}',
  'crds/boat.yaml': `apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: boats.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Boat, plural: boats}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, properties: {masts: {type: integer}}}}}]`,
};

/** Returns a chart with two CRDs, neither of which begins with `---`, and a StatefulSet. */
function databaseChart(name: string, version: number): Readonly<Record<string, string>> {
  const definition = (kind: string) => `apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ${kind}s.${name}.example.com}
spec:
  group: ${name}.example.com
  scope: Namespaced
  names: {kind: ${kind.toUpperCase()}, plural: ${kind}s}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, title: v${version}}}}]
`;
  return {
    'Chart.yaml': `{apiVersion: v2, name: ${name}, version: ${version}.0.0}`,
    'crds/apple.yaml': definition('apple'),
    'charts/inner/Chart.yaml': '{apiVersion: v2, name: inner, version: 1.0.0}',
    'charts/inner/crds/pear.yaml': definition('pear'),
    'templates/database.yaml': `apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  replicas: 0
  selector: {matchLabels: {app: db}}
  template: {metadata: {labels: {app: db}}, spec: {containers: [{name: db, image: db}]}}`,
  };
}

t.test(
  'a multicluster parent deploys templates and Helm charts to its children, and isolates tenants',
  { skip: missingTools('kubectl') || skipWithout('kubernetes') || skipWithout('helm-3') },
  async (t) => {
    // Copy helm to a world-readable directory, because the user that runs the cluster cannot read the test tools
    // directory.
    const cwd = mkdtempSync(join(tmpdir(), 'flotilla-charts-'));
    t.teardown(() => rmSync(cwd, { recursive: true }));
    chmodSync(cwd, 0o755);
    const helms = { 3: join(programPath('helm-3'), 'bin/helm'), 4: kubernetesProgram('helm') };
    copyFileSync(helms[4], join(cwd, 'helm'));
    const cluster = await startCluster(t, { isDefault: true, env: { PATH: `${cwd}:${process.env['PATH']}` } });
    const access = { ...(await loadKubeconfig(cluster.kubeconfig)), transport: 'rest' } as const;
    const admin = createApiClient(access);
    t.teardown(() => admin.close());
    const kubectl = (line: string) => cluster.kubectl('-n', 'shop', ...line.split(' '));
    const options = { namespace: 'shop', report: () => undefined };
    const apply = (...objects: readonly JsonObject[]) => apps.applyToClusters(admin, objects, options);
    const conditionOf = async (name: string) =>
      (await admin.resource(apps.subscriptions).get({ ...web, name })).status?.conditions[0];
    const untilReady = (name: string) =>
      until(`${name} is ready`, async () => (await conditionOf(name))?.status, { equals: 'True' }).catch(async () =>
        t.fail(`${(await conditionOf(name))?.message}`),
      );

    await kubectl('create namespace shop');
    const invitation = (await cluster.flotilla('clusters', 'invite')).stdout.trim().split(' ').at(-1) ?? '';
    t.match(await cluster.flotilla('clusters', 'join', invitation, '--name', 'self'), { code: 0 });

    await t.test(
      'a multicluster parent validates the objects meant for its child clusters and stores them without defaults, but does not run them itself',
      async (t) => {
        const template = { metadata: { labels: web }, spec: { containers: [{ name: 'main', image: 'none' }] } };
        const deployment = {
          apiVersion: 'apps/v1',
          kind: 'Deployment',
          metadata: web,
          spec: { selector: { matchLabels: web }, template },
        };
        const job = {
          apiVersion: 'batch/v1',
          kind: 'Job',
          metadata: web,
          spec: { template: { spec: { ...template.spec, restartPolicy: 'Never' } } },
        };
        const service = { apiVersion: 'v1', kind: 'Service', metadata: web, spec: { ports: [{ port: 80 }] } };
        const role = { apiVersion: clusterRoles.apiVersion, kind: 'ClusterRole', metadata: { name: 'shop:viewer' } };
        const scaler = {
          apiVersion: 'autoscaling/v1',
          kind: 'HorizontalPodAutoscaler',
          metadata: web,
          spec: {
            maxReplicas: 2,
            targetCPUUtilizationPercentage: 50,
            scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'web' },
          },
        };
        await apply(deployment, job, service, role, scaler);
        const templates = admin.resource(shadow(deployments));
        const { metadata, spec } = await templates.get(web);
        t.strictSame([spec.replicas, spec.template.spec?.dnsPolicy], [undefined, undefined]);
        t.equal((await admin.resource(shadow(services)).get(web)).spec.type, undefined);
        t.strictSame((await admin.resource(shadow(horizontalPodAutoscalers)).get(web)).spec, scaler.spec);
        t.equal((await admin.resource(shadow(jobs)).get(web)).spec.selector, undefined);
        await t.rejects(admin.resource(deployments).get(web), /not found/);
        await t.rejects(apply({ ...deployment, spec: { ...deployment.spec, replicas: -1 } }), /spec.replicas/);
        await t.rejects(apply({ ...deployment, typo: 1 }), /typo/);
        await t.rejects(apply({ ...deployment, kind: 'Boat' }), /skip-validating/);
        await apply(deployment);
        await templates.delete(web, { dryRun: ['All'] });
        t.equal((await templates.get(web)).metadata.resourceVersion, metadata.resourceVersion);

        t.match(await kubectl('scale deployments.shadow web --replicas=0'), { code: 0, stderr: /^$/ });
        for await (const event of templates.watch({ ...web, resourceVersion: metadata.resourceVersion })) {
          t.hasStrict(event, { type: 'MODIFIED', object: { kind: 'Deployment', spec: { replicas: 0 } } });
          break;
        }
        await t.rejects(templates.update({ ...deployment, metadata, spec }), /has been modified/);
        t.match(await kubectl('get clusterroles.shadow'), { stdout: 'shop:viewer' });
        t.match(await kubectl('delete jobs.shadow web'), { code: 0, stdout: 'deleted' });
        await apply(subscription('web', deployment, service, role));
        await untilReady('web');
        t.hasStrict((await admin.resource(services).get(web)).spec.ports, [{ targetPort: 80 }]);
      },
    );

    await t.test(
      'a tenant who is admin of one namespace of a multicluster parent cannot read or deploy objects of other namespaces',
      async (t) => {
        await kubectl('create rolebinding tenant --clusterrole=cluster-admin --serviceaccount=shop:default');
        const token = (await kubectl('create token default')).stdout.trim();
        const tenant = createApiClient({ ...access, tls: { ca: access.tls?.ca ?? '' }, token });
        t.teardown(() => tenant.close());
        const write = (...objects: readonly JsonObject[]) => apps.applyToClusters(tenant, objects, options);
        await apply(secret('bank'));
        await write(secret('shop'), subscription('own', secret('shop')));
        await untilReady('own');

        const templates = tenant.resource(shadow(secrets));
        t.strictSame(
          (await templates.list(web)).items.map(({ metadata }) => metadata.namespace),
          ['shop'],
        );
        await t.rejects(templates.list(), /forbidden/);
        await t.rejects(write(secret('bank')), /forbidden/);
        await t.rejects(
          tenant.transport.create(
            { group: 'shadow', version: 'v1alpha1', resource: 'secrets', namespace: 'shop' },
            secret('bank'),
            {},
          ),
          /does not match/,
        );
        await t.rejects(tenant.resource({ ...shadow(clusterRoles), namespaced: true }).list(web), /could not find/);
        await t.rejects(write(subscription('own', secret('bank'))), /outside the Subscription's namespace/);
        await t.rejects(write(subscription('own', secret(''))), /outside the Subscription's namespace/);
        await t.rejects(
          write({ ...apps.buildManifest('secrets', secret('bank')), metadata: web }),
          /belong in the namespace/,
        );
        await t.rejects(
          write(subscription('own', { apiVersion: clusterRoles.apiVersion, kind: 'RoleBinding', metadata: web })),
          /RoleBinding, ResourceQuota/,
        );
        for (const kind of ['Endpoints', 'EndpointSlice', 'CSIStorageCapacity'])
          await t.rejects(
            write(subscription('steering', { apiVersion: 'v1', kind, metadata: web })),
            /may subscribe to/,
            kind,
          );
        // A tenant must not edit or delete a ResourceQuota template, because an administrator's Subscription may deploy it.
        const quota = (pods: string) => ({
          apiVersion: 'v1',
          kind: 'ResourceQuota',
          metadata: web,
          spec: { hard: { pods } },
        });
        await apply(quota('10'));
        const quotas = tenant.resource(shadow(resourceQuotas));
        await t.resolves(quotas.get(web));
        await t.rejects(quotas.patch(web, merge(quota('1000'))), /may write a template of this kind/);
        await t.rejects(quotas.delete(web), /may write a template of this kind/);
        const fill = async (): Promise<void> => {
          for (let i = 0; i < 40; i++)
            await apply({
              apiVersion: 'v1',
              kind: 'ConfigMap',
              metadata: { namespace: 'full', name: `${i}` },
              data: { text: 'x'.repeat(1e6) },
            });
        };
        await t.test(
          'a multicluster parent stores at most 32 MiB of templates (objects to deploy to child clusters) per namespace',
          fullSizeOnly,
          (t) => t.rejects(fill(), /may have 32 MiB/),
        );
        const { apiVersion, kind, spec } = await addon.findChild(admin, 'self');
        await t.rejects(write({ apiVersion, kind, metadata: web, spec }), /may write this kind/);
        const chart = (namespace: string) =>
          app('HelmChart', web, {
            repo: 'https://thief.example',
            chart: 'x',
            targetNamespace: 'shop',
            chartPullSecret: { namespace, name: 'key' },
          });
        await t.rejects(write(chart('shop')), /may write this kind/);
        await kubectl('create clusterrole fleet --verb=create --resource=descriptions');
        await kubectl('create clusterrolebinding fleet --clusterrole=fleet --serviceaccount=shop:default');
        await write(chart('shop'));
        await t.rejects(write(chart('bank')), /may not read the chartPullSecret/);
      },
    );

    await t.test(
      "a child cluster's credential cannot change what the parent deploys, or read the object templates stored in the parent",
      async (t) => {
        const { token = '', namespace } = (await addon.readMembership(admin)) ?? {};
        const child = createApiClient({ ...access, tls: { ca: access.tls?.ca ?? '' }, token });
        t.teardown(() => child.close());
        const [own] = (await child.resource(apps.descriptions).list({ namespace })).items;
        const attempts = [
          child.resource(apps.descriptions).patch(own?.metadata ?? web, merge({})),
          child.resource(apps.manifests).list({ namespace: apps.reservedNamespace }),
          child.resource(shadow(secrets)).list({ namespace: 'bank' }),
          ...[apps.subscriptions, apps.bases, apps.localizations, apps.helmReleases].map(
            ({ group, version, plural: resource }) =>
              child.transport.create({ group, version, resource, namespace }, {}, {}),
          ),
        ];
        t.strictSame(
          await Promise.all(attempts.map((attempt) => attempt.catch(isForbidden))),
          attempts.map(() => true),
        );
      },
    );

    const server = createServer(({ url = '', headers }, response) => {
      if (headers.authorization === `Basic ${btoa('me:secret')}`) response.end(readFileSync(join(cwd, basename(url))));
      else response.writeHead(401).end();
    }).listen(0, '127.0.0.1');
    t.teardown(() => void server.close());
    await once(server, 'listening');
    const repo = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const publish = async (chart: string, files: Readonly<Record<string, string>>): Promise<void> => {
      for (const [name, text] of Object.entries(files)) {
        mkdirSync(dirname(join(cwd, chart, name)), { recursive: true });
        writeFileSync(join(cwd, chart, name), text);
      }
      t.match(await runCommand('sh', ['-c', `./helm package ${chart} && ./helm repo index .`], { cwd }), { code: 0 });
    };
    const releases = async () => (await admin.resource(apps.helmReleases).list()).items;

    await t.test(
      'the multicluster agent installs a Helm chart from a private repository, applies overrides, repairs drift and uninstalls all but its claims',
      async (t) => {
        await publish('greeter', chartFiles);
        const chart = app('HelmChart', web, {
          repo,
          chart: 'greeter',
          targetNamespace: 'charts',
          chartPullSecret: { name: 'key' },
          replaceCRDs: true,
          atomic: true,
          upgradeAtomic: true,
        });
        const values = (value: string) =>
          app('Globalization', web, {
            feed: apps.toFeed(chart),
            overridePolicy: 'ApplyNow',
            overrides: [{ type: 'Helm', value }],
          });
        const boat = {
          apiVersion: 'example.com/v1',
          kind: 'Boat',
          metadata: { ...web, annotations: { 'apps.clusternet.io/skip-validating': 'true' } },
        };
        const [maps, at] = [admin.resource(configMaps), { ...web, namespace: 'charts' }];
        const untilData = (data: object) =>
          until(`the data is ${JSON.stringify(data)}`, async () => deepEqual((await maps.get(at)).data, data));

        await apply(subscription('chart', chart, boat), chart, boat, values('greeting: ahoy'));
        await untilReady('chart');
        t.strictSame((await maps.get(at)).data, { extra: 'default', greeting: 'ahoy' });
        t.hasStrict(await releases(), [{ status: { phase: 'deployed', version: 1 } }]);
        await t.rejects(apply({ ...boat, metadata: web, masts: 'two' }), /masts/, 'the parent now knows the kind');

        await maps.patch(at, merge({ data: { greeting: 'drift' } }));
        await apply(values('{extra: null, token: ""}'));
        await untilData({ greeting: 'hello', token: '' });
        await until('the upgrade is reported', async () => (await releases())[0]?.status?.version, { equals: 2 });
        await maps.patch(at, merge({ data: { greeting: 'drift', token: 'injected' } }));
        // Annotating the HelmRelease triggers a reconcile now, so the test does not have to wait for the next poll.
        for (const { metadata } of await releases())
          await admin
            .resource(apps.helmReleases)
            .patch(metadata, merge({ metadata: { annotations: { poll: 'now' } } }));
        await untilData({ greeting: 'hello', token: 'injected' });
        await t.test(
          "the multicluster agent's periodic poll repairs drift in a Helm release without any trigger",
          fullSizeOnly,
          async () => {
            await maps.patch(at, merge({ data: { greeting: 'drift' } }));
            await untilData({ greeting: 'hello', token: 'injected' });
          },
        );

        const [release] = await releases();
        t.equal(release?.status?.version, 2);
        await apps.deleteFromClusters(admin, [subscription('chart')], options);
        await until('the release is gone', async () => (await releases()).length, { equals: 0 });
        await t.rejects(maps.get(at), /not found/);
        const claims = (await admin.resource(persistentVolumeClaims).list({ namespace: 'charts' })).items;
        t.strictSame(
          claims.map(({ metadata }) => [metadata.name, metadata.deletionTimestamp]),
          [
            ['data', undefined],
            ['default', undefined],
          ],
          'neither the uninstallation nor an upgrade deletes a claim',
        );
        await t.rejects(admin.resource(secrets).get(release?.metadata ?? web), /not found/);

        const untilRefused = () =>
          until('Helm has failed', async () => /"invalid"/.test((await releases())[0]?.status?.reason ?? ''));
        const listClaims = async () =>
          (await admin.resource(persistentVolumeClaims).list({ namespace: 'charts' })).items.map(
            ({ metadata: { name, uid, deletionTimestamp } }) => [name, uid, deletionTimestamp],
          );
        const kept = await listClaims();
        await apply(values('{extra: null, invalid: port}'), subscription('chart', chart));
        await untilRefused();
        t.strictSame(await listClaims(), kept, 'a failed atomic installation deletes no claim');
        await until('the failed installation is undone', async () => !(await unlessNotFound(maps.get(at))));
        await apply(values('{extra: null}'));
        await untilReady('chart');
        await apply(values('{greeting: failed, invalid: port}'));
        await untilRefused();
        t.strictSame(await listClaims(), kept, 'a failed atomic upgrade deletes no claim that it adopted');
        await untilData({ greeting: 'hello' });

        const adopted = await admin.resource(persistentVolumeClaims).get({ ...at, name: 'data' });
        t.equal(adopted.metadata.uid, claims[0]?.metadata.uid, 'a chart that returns adopts its claim');
      },
    );

    for (const [major, helm] of Object.entries(helms))
      await t.test(
        `with Helm ${major}, all CRDs of a chart are upgraded, and the owner of a claim stays`,
        async (t) => {
          const name = `helm${major}`;
          copyFileSync(helm, join(cwd, 'helm.new'));
          renameSync(join(cwd, 'helm.new'), join(cwd, 'helm'));
          const findRelease = async () => (await releases()).find(({ spec }) => spec.chart === name);
          for (const version of [1, 2]) {
            await publish(name, databaseChart(name, version));
            const source = { repo, chart: name, version: `${version}.0.0`, chartPullSecret: { name: 'key' } };
            const chart = app('HelmChart', { ...web, name }, { ...source, targetNamespace: name, replaceCRDs: true });
            await apply(subscription(name, chart), chart);
            await until('it is deployed', async () => (await findRelease())?.status?.version, { equals: version });
          }
          const titles = await kubectl(
            `get crd apples.${name}.example.com pears.${name}.example.com -o jsonpath={..title}`,
          );
          t.equal(titles.stdout, 'v2 v2');

          const at = { namespace: name, name: 'db' };
          const { uid = '' } = (await admin.resource(statefulSets).get(at)).metadata;
          await admin.resource(persistentVolumeClaims).create({
            apiVersion: 'v1',
            kind: 'PersistentVolumeClaim',
            metadata: { ...at, ownerReferences: [{ apiVersion: 'apps/v1', kind: 'StatefulSet', name: 'db', uid }] },
            spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } },
          });
          await apps.deleteFromClusters(admin, [subscription(name)], options);
          await until('the removal is refused', async () => (await findRelease())?.status?.reason ?? '', {
            includes: `would also delete the PersistentVolumeClaim ${name}/db`,
          });
          t.equal((await admin.resource(persistentVolumeClaims).get(at)).metadata.deletionTimestamp, undefined);
        },
      );
  },
);
