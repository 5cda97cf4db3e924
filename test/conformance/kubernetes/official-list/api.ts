/** Scenarios for the API server. */
import { readFileSync } from 'node:fs';
import type { KubeObject, Pod } from '@flotilla/api';
import type { Test } from 'tap';
import { parse } from 'yaml';
import { repositoryFile } from '../../../differential/swap/cluster.ts';
import { type Scenarios, type Session, podTemplate } from './session.ts';

const mergePatch = { 'content-type': 'application/merge-patch+json' };
const annotated = ({ metadata }: KubeObject) => ({
  metadata: { ...metadata, annotations: { ...metadata.annotations, put: 'yes' } },
});

async function checkWrites(s: Session, t: Test, target: string, status: object | undefined): Promise<void> {
  await s.patch(target, { metadata: { annotations: { patched: 'yes' } } });
  t.has(await s.update(target, annotated), { metadata: { annotations: { patched: 'yes', put: 'yes' } } }, target);
  if (!status) return;
  t.has(await s.call('PATCH', `${target}/status`, { status }, mergePatch), { status }, target);
  t.has(
    await s.update<{ status: object }>(`${target}/status`, (now) => ({ status: { ...now.status, ...status } })),
    { status },
    target,
  );
}

async function checkVerbs(s: Session, t: Test, plural: string, { status, ...fields }: { readonly status?: object }) {
  const [first, second] =
    plural === 'ipaddresses' ? (['198.18.0.1', '198.18.0.2'] as const) : [`${plural}-1`, `${plural}-2`];
  const selected = `${plural}?labelSelector=tested=${plural}`;
  const everywhere = s.path(selected).replace(`/namespaces/${s.namespace}`, '');
  const { resourceVersion } = (await s.get(selected)).metadata;
  for (const name of [first, second])
    t.has(await s.create(plural, name, { ...fields, metadata: { labels: { tested: plural } } }), fields, plural);
  t.equal((await s.list(everywhere)).length, 2, plural);
  await checkWrites(s, t, `${plural}/${first}`, status);
  await s.delete(`${plural}/${first}`);
  await s.call('DELETE', selected);
  await s.has(selected, { items: [] });
  await s.serves(
    `${selected}&watch=1&timeoutSeconds=1&resourceVersion=${resourceVersion}`,
    /ADDED.*ADDED.*MODIFIED.*DELETED.*DELETED/su,
  );
}

const open = { type: 'object', 'x-kubernetes-preserve-unknown-fields': true };
const version = (name: string, openAPIV3Schema: object, more: object = {}) => ({
  name,
  served: true,
  storage: name === 'v1',
  schema: { openAPIV3Schema },
  ...more,
});

/** Defines a cluster-scoped custom resource, and returns its path in `v1`. */
async function define(s: Session, group: string, kind: string, ...versions: readonly object[]): Promise<string> {
  const plural = `${kind.toLowerCase()}s`;
  await s.create('customresourcedefinitions', `${plural}.${group}`, {
    metadata: { labels: { from: s.namespace } },
    spec: { group, scope: 'Cluster', names: { kind, plural }, versions },
  });
  await s.serves(`/apis/${group}/v1/${plural}`, /"items":\[\]/u);
  return `/apis/${group}/v1/${plural}`;
}

export const apiScenarios: Scenarios = {
  async 'built-in resources support create, get, list, watch, patch, update, status writes and both ways to delete'(
    s,
    t,
  ) {
    const text = readFileSync(repositoryFile('test/conformance/kubernetes/official-list/objects.yaml'), 'utf8');
    const objects = parse(text.replaceAll('NAMESPACE', s.namespace), { merge: true, maxAliasCount: -1 }) as Record<
      string,
      object
    >;
    const queue = Object.entries(objects).values();
    await Promise.all(
      [1, 2, 3, 4].map(async () => {
        for (const [plural, object] of queue)
          await checkVerbs(s, t, plural, object).catch((error: unknown) => t.error(error));
      }),
    );
  },

  async 'a Namespace accepts patches, updates, status writes and finalizers'(s, t) {
    const target = `namespaces/${s.namespace}`;
    await checkWrites(s, t, target, { conditions: [{ type: 'Tested', status: 'True' }] });
    for (const finalizers of [['kubernetes', 'example.com/hold'], ['kubernetes']]) {
      await s.call('PUT', `${target}/finalize`, { ...(await s.get(target)), spec: { finalizers } });
      await s.has(target, { spec: { finalizers } });
    }
  },

  async 'the scale subresource of each workload can be read, updated and patched'(s) {
    for (const app of ['deployments', 'replicasets', 'statefulsets', 'replicationcontrollers']) {
      const selector = app === 'replicationcontrollers' ? { app } : { matchLabels: { app } };
      await s.create(app, 'web', { spec: { selector, template: podTemplate(app, {}, { schedulerName: 'nobody' }) } });
      await s.has(`${app}/web/scale`, { spec: { replicas: 1 }, status: { replicas: 1 } });
      await s.update(`${app}/web/scale`, () => ({ spec: { replicas: 2 } }));
      await s.has(`${app}/web`, { spec: { replicas: 2 } });
      await s.patch(`${app}/web/scale`, { spec: { replicas: 3 } });
      await s.has(`${app}/web`, { spec: { replicas: 3 } });
    }
  },

  async 'ConfigMaps and Secrets reject an empty key, and once immutable, any change but that of their metadata'(s, t) {
    for (const plural of ['configmaps', 'secrets']) {
      await t.rejects(s.create(plural, 'a', { data: { '': 'YQ==' } }), /Invalid/u);
      await s.create(plural, 'a', { data: { a: 'YQ==' } });
      await s.patch(`${plural}/a`, { data: { a: 'Yg==' }, immutable: true });
      for (const change of [{ data: { a: 'YQ==' } }, { immutable: false }])
        await t.rejects(s.patch(`${plural}/a`, change), /field is immutable/u);
      await s.update(`${plural}/a`, annotated);
      await s.delete(`${plural}/a`);
    }
  },

  async "a pod's automountServiceAccountToken overrides that of its ServiceAccount"(s, t) {
    for (const ofAccount of [undefined, true, false]) {
      const serviceAccountName = `account-${ofAccount}`;
      await s.create('serviceaccounts', serviceAccountName, { automountServiceAccountToken: ofAccount });
      for (const ofPod of [undefined, true, false]) {
        const { spec } = await s.create<Pod>(
          'pods?dryRun=All',
          'pod',
          podTemplate('pod', {}, { serviceAccountName, automountServiceAccountToken: ofPod }),
        );
        t.equal(spec.volumes !== undefined, ofPod ?? ofAccount ?? true);
      }
    }
  },

  async 'a webhook configuration is rejected if a match condition does not compile'(s, t) {
    const webhook = {
      name: 'a.example.com',
      clientConfig: { url: 'https://example.com' },
      sideEffects: 'None',
      admissionReviewVersions: ['v1'],
    };
    const webhooks = [{ ...webhook, matchConditions: [{ name: 'broken', expression: '1 +' }] }];
    for (const type of ['validating', 'mutating'])
      await t.rejects(s.create(`${type}webhookconfigurations`, 'broken', { webhooks }), /compilation failed/u);
  },

  async 'asking for an access review as a Table fails with 406'(s, t) {
    const review = { spec: { nonResourceAttributes: { path: '/', verb: 'get' } } };
    t.has(
      await s.send('POST', 'selfsubjectaccessreviews', review, {
        accept: 'application/json;as=Table;v=v1;g=meta.k8s.io',
      }),
      { code: 406 },
    );
  },

  async 'strict field validation names the unknown and duplicate fields of built-in and custom resources'(s, t) {
    const body = '{"metadata":{"a":1},"spec":{"b":1,"replicas":1,"replicas":2}}';
    t.match(JSON.parse((await s.send('POST', 'deployments?fieldValidation=Strict', body)).text), {
      message:
        'strict decoding error: unknown field "metadata.a", unknown field "spec.b", duplicate field "spec.replicas"',
    });
    const inner = { type: 'object', 'x-kubernetes-embedded-resource': true, properties: { spec: { type: 'object' } } };
    const paths = {
      Open: await define(s, 'strict.test', 'Open', version('v1', open)),
      Typed: await define(
        s,
        'strict.test',
        'Typed',
        version('v1', { type: 'object', properties: { spec: open, inner } }),
      ),
    };
    const cases = [
      ['Open', 'extra: 1', /"extra":1/u],
      ['Typed', 'spec: {a: 1}', /"spec":\{"a":1\}/u],
      ['Typed', 'extra: 1', /\.extra: field not declared in schema/u],
      ['Typed', '  extra: 1', /\.metadata\.extra: field not declared in schema/u],
      [
        'Typed',
        'inner: {apiVersion: a/v1, kind: A, metadata: {extra: 1}}',
        /\.inner\.metadata\.extra: field not declared in schema/u,
      ],
      ['Typed', 'spec:\n  a: 1\n  a: 2', /line 7: key \\"a\\" already set in map/u],
    ] as const;
    for (const [kind, rest, text] of cases) {
      const yaml = `apiVersion: strict.test/v1\nkind: ${kind}\nmetadata:\n  name: one\n${rest}`;
      t.match(
        await s.send('PATCH', `${paths[kind]}/one?fieldManager=a&fieldValidation=Strict`, yaml, {
          'content-type': 'application/apply-patch+yaml',
        }),
        { text },
      );
    }
  },

  async 'kubectl explains and validates custom resources by their schemas'(s, t) {
    const spec = {
      type: 'object',
      description: 'The wishes.',
      required: ['size'],
      properties: { size: { type: 'integer' }, free: open },
    };
    await define(
      s,
      'explained.test',
      'Shirt',
      version('v1', { type: 'object', description: 'A garment.', properties: { spec } }),
    );
    await define(s, 'explained.test', 'Bag', version('v1', open));
    for (const kind of [/v1\.Shirt"/u, /v1\.Bag"/u]) await s.serves('/openapi/v3/apis/explained.test/v1', kind);
    const create = (kind: string, fields: string) =>
      `echo 'kind: ${kind}\napiVersion: explained.test/v1\nmetadata: {name: a}\nspec: {${fields}}' | kubectl create -f - 2>&1 || true`;
    const steps = [
      [
        'kubectl explain shirts',
        /A garment.*apiVersion\s+<string>\s+APIVersion defines.*spec\s+<Object>\s+The wishes/su,
      ],
      ['kubectl explain shirts.metadata', /Standard object's metadata.*CreationTimestamp is a timestamp/su],
      ['kubectl explain bags', /KIND: +Bag.*DESCRIPTION:\s+<empty>/su],
      [create('Shirt', ''), /spec.size: Required value/u],
      [create('Shirt', 'size: 1, extra: 1'), /unknown field "spec.extra"/u],
      [create('Shirt', 'size: 1, free: {extra: 1}'), /created/u],
      [create('Bag', 'extra: 1'), /created/u],
    ] as const;
    for (const [script, expected] of steps) t.match(await s.sh(script), expected);
  },

  async 'OpenAPI and aggregated discovery follow the groups, kinds and served versions of CRDs'(s, t) {
    const schema = { type: 'object' };
    const listModels = async () =>
      Object.keys((await s.get<{ definitions: object }>('/openapi/v2')).definitions)
        .flatMap((name) => /^test\.published\.(.*)(?<!List)$/u.exec(name)?.[1] ?? [])
        .sort()
        .join(' ');
    await define(s, 'a.published.test', 'Cat', version('v1', schema), version('v2', schema), version('v3', schema));
    await define(s, 'a.published.test', 'Dog', version('v1', schema));
    await define(s, 'b.published.test', 'Cat', version('v1', schema));
    await s.sees('OpenAPI', listModels, 'a.v1.Cat a.v1.Dog a.v2.Cat a.v3.Cat b.v1.Cat');
    const accept = 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList';
    await s.sees('discovery', () => s.send('GET', '/apis', '', { accept }), { text: /"resource":"dogs"/u });
    const versions = [version('v1', schema), version('v2', schema, { served: false }), version('v4', schema)];
    await s.patch('customresourcedefinitions/cats.a.published.test', { spec: { versions } });
    await s.sees('OpenAPI', listModels, 'a.v1.Cat a.v1.Dog a.v4.Cat b.v1.Cat');
    const selected = `customresourcedefinitions?labelSelector=from=${s.namespace}`;
    t.equal((await s.list(selected)).length, 3);
    await s.call('DELETE', selected);
    await s.sees('OpenAPI', listModels, '');
  },

  async 'discovery gives the server version, and the preferred version and the resources of each built-in group'(s, t) {
    t.match(await s.get('/version'), { major: '1', minor: /^\d+$/u });
    const { groups } = await s.get<{ groups: { name: string; preferredVersion: { groupVersion: string } }[] }>('/apis');
    for (const { name, preferredVersion } of groups.filter((group) => !group.name.endsWith('.test'))) {
      t.has(await s.get(`/apis/${name}`), { preferredVersion, versions: [preferredVersion] });
      await s.has(`/apis/${preferredVersion.groupVersion}`, { resources: /"verbs"/u });
    }
    await s.serves('/apis/apiextensions.k8s.io/v1', /"customresourcedefinitions"/u);
    for (const name of [/"mutatingwebhookconfigurations"/u, /"validatingwebhookconfigurations"/u])
      await s.serves('/apis/admissionregistration.k8s.io/v1', name);
  },
};
