/**
 * Tests ValidatingAdmissionPolicies and MutatingAdmissionPolicies, and the API version in which policies and webhooks
 * receive custom resources.
 */
import { classifyRejection } from '@flotilla/api';
import t from 'tap';
import { startCluster } from '../support/cluster.ts';
import { startConverter } from '../support/converter.ts';
import {
  type Asked,
  admissionWrites,
  group,
  only,
  outcome,
  patch,
  rule,
  startWebhooks,
} from '../support/dynamic-admission.ts';
import { configMap, configMaps, pods } from '../support/objects.ts';
import { defineHosts, host, hostsAt } from '../support/versioned-definition.ts';

const { answers, authority, webhook, stop } = await startWebhooks();
const cluster = await startCluster();
t.teardown(async () => {
  await cluster.stop();
  stop();
});
const client = cluster.client();
const { create, configure } = admissionWrites(client);

const constraints = (test: string) => ({ matchConstraints: { resourceRules: [rule], ...only(test) } });

t.test(
  'a ValidatingAdmissionPolicy evaluates its parameters and variables, and warns or denies as its binding specifies',
  async (t) => {
    await client.create(configMaps, configMap('limits', { most: '3' }));
    await configure('validatingadmissionpolicies', {
      metadata: { name: 'few' },
      spec: {
        ...constraints('few'),
        paramKind: { apiVersion: 'v1', kind: 'ConfigMap' },
        matchConditions: [{ name: 'has-data', expression: 'has(object.data)' }],
        variables: [
          { name: 'most', expression: 'int(params.data.most)' },
          { name: 'many', expression: 'object.data.size() > variables.most' },
        ],
        validations: [
          {
            expression: '!variables.many',
            messageExpression: '"at most " + string(variables.most)',
            reason: 'Forbidden',
          },
          {
            expression: '!("secret" in object.data) || authorizer.group("").resource("secrets").check("get").allowed()',
          },
        ],
      },
    });
    const bind = (name: string, validationActions: readonly string[], policyName = 'few') =>
      configure('validatingadmissionpolicybindings', {
        metadata: { name },
        spec: { policyName, validationActions, paramRef: { name: 'limits', parameterNotFoundAction: 'Deny' } },
      });
    const many = { a: '1', b: '2', c: '3', d: '4' };
    t.same(outcome(await create('few', 'unbound', many)), many);
    await bind('warning', ['Warn']);
    const warned = await create('few', 'warned', many);
    t.match(warned.headers['warning'], /policy 'few' with binding 'warning': at most 3/iu);
    await bind('strict', ['Deny']);
    t.equal(
      outcome(await create('few', 'refused', many)),
      `403 configmaps "refused" is forbidden: ValidatingAdmissionPolicy 'few' with binding 'strict' denied request: at most 3`,
    );
    t.equal(classifyRejection((await create('few', 'refused', many)).json as never), 'policy-denied');
    t.same(outcome(await create('few', 'good', { secret: 'x' })), { secret: 'x' });
  },
);

t.test(
  'a ValidatingAdmissionPolicy runs out of cost budget when its short expressions scan a very long string',
  async (t) => {
    const metadata = { name: 'reading' };
    const validations = Array.from({ length: 3 }, () => ({ expression: '!object.data.text.matches("x{1000}")' }));
    await configure('validatingadmissionpolicies', { metadata, spec: { ...constraints('reading'), validations } });
    await configure('validatingadmissionpolicybindings', {
      metadata,
      spec: { policyName: 'reading', validationActions: ['Deny'] },
    });
    t.equal((await create('reading', 'short', { text: 'a' })).code, 201);
    t.match((await create('reading', 'long', { text: 'a'.repeat(40_000) })).text, 'running out of cost budget');
  },
);

/** Creates and binds a ValidatingAdmissionPolicy that denies every request that it matches. */
async function denyAll(name: string, matchConstraints: object): Promise<void> {
  const [metadata, validations] = [{ name }, [{ expression: 'false' }]];
  await configure('validatingadmissionpolicies', { metadata, spec: { matchConstraints, validations } });
  await configure('validatingadmissionpolicybindings', {
    metadata,
    spec: { policyName: name, validationActions: ['Deny'] },
  });
}

t.test(
  'a request to create a webhook configuration is checked by admission policies but is not sent to admission webhooks',
  async (t) => {
    const rules = [{ ...rule, apiGroups: ['admissionregistration.k8s.io'], resources: ['*'] }];
    const [metadata, labels] = [{ name: 'guard' }, { test: 'guard' }];
    const install = async (name: string) =>
      (await client.create(`${group}/mutatingwebhookconfigurations`, { metadata: { name, labels } })).code;
    await configure('validatingwebhookconfigurations', {
      metadata,
      webhooks: [webhook('no', { ...only('guard'), rules })],
    });
    t.equal(await install('first'), 201);
    const matchConstraints = { resourceRules: rules, ...only('guard') };
    await denyAll('guard', matchConstraints);
    t.equal(await install('second'), 422);
  },
);

t.test('a ValidatingAdmissionPolicy skips requests that match its excludeResourceRules', async (t) => {
  const excludeResourceRules = [{ ...rule, resourceNames: ['excluded'] }];
  const matchConstraints = { ...constraints('nothing').matchConstraints, excludeResourceRules };
  await denyAll('nothing', matchConstraints);
  t.strictSame([(await create('nothing', 'excluded')).code, (await create('nothing', 'included')).code], [201, 422]);
});

t.test('a MutatingAdmissionPolicy changes an object with ApplyConfiguration and JSONPatch mutations', async (t) => {
  const expression = 'Object{metadata: Object.metadata{labels: {"by": "policy"}}}';
  await configure('mutatingadmissionpolicies', {
    metadata: { name: 'add' },
    spec: {
      ...constraints('add'),
      reinvocationPolicy: 'Never',
      mutations: [
        { patchType: 'ApplyConfiguration', applyConfiguration: { expression } },
        {
          patchType: 'JSONPatch',
          jsonPatch: { expression: '[JSONPatch{op: "add", path: "/data/label", value: object.metadata.labels.by}]' },
        },
      ],
    },
  });
  await configure('mutatingadmissionpolicybindings', { metadata: { name: 'add' }, spec: { policyName: 'add' } });
  const { json: object } = await create('add', 'added', { own: 'x' });
  t.same(object.data, { own: 'x', label: 'policy' });
  t.same(object.metadata.labels, { test: 'add', by: 'policy' });
  const withoutData = await client.create(configMaps, configMap('empty', {}, { test: 'add' }));
  t.equal(classifyRejection(withoutData.json as never), 'policy-denied', 'a failed mutation is a denial by a policy');
});

t.test(
  'the API server rejects a ValidatingAdmissionPolicy whose expression does not compile or does not return a boolean',
  async (t) => {
    const refusalOf = async (expression: string): Promise<unknown> =>
      outcome(
        await client.create(`${group}/validatingadmissionpolicies`, {
          metadata: { name: 'wrong' },
          spec: { ...constraints('wrong'), validations: [{ expression }] },
        }),
      );
    t.match(
      await refusalOf('object.'),
      /spec.validations\[0\].expression: Invalid value: "object.": compilation failed: ERROR/u,
    );
    t.match(await refusalOf('object.spec'), /must evaluate to bool but got dyn/u);
    t.match(await refusalOf('variables.none == 1'), /undefined field 'none'/u);
  },
);

t.test('a ValidatingAdmissionPolicy can deny a pod exec request based on its command', async (t) => {
  const resourceRules = [{ ...rule, operations: ['CONNECT'], resources: ['pods/exec'] }];
  const metadata = { name: 'no-shell' };
  await configure('validatingadmissionpolicies', {
    metadata,
    spec: { matchConstraints: { resourceRules }, validations: [{ expression: 'object.command[0] != "sh"' }] },
  });
  await configure('validatingadmissionpolicybindings', {
    metadata,
    spec: { policyName: 'no-shell', validationActions: ['Deny'] },
  });
  t.match(outcome(await client.get(`${pods}/absent/exec?command=sh`)), /'no-shell' denied request/u);
  t.equal((await client.get(`${pods}/absent/exec?command=ls`)).code, 404);
});

const hostRules = (apiGroup: string) => [
  { operations: ['*'], apiGroups: [apiGroup], apiVersions: ['v1'], resources: ['hosts'] },
];

t.test(
  'admission webhooks and policies registered for one version of a custom resource also receive requests for another version',
  async (t) => {
    const converter = await startConverter(authority);
    t.teardown(() => converter.stop());
    const conversion = { url: converter.url, ca: authority.ca };
    await defineHosts(client, { group: 'converted.test', stored: 'v2', webhook: conversion });
    const hosts = hostsAt('converted.test/v2');
    const make = (name: string, spec: object) => client.create(hosts, host('converted.test/v2', name, spec));
    await make('banned', { host: 'evil', port: '1' });
    const rules = hostRules('converted.test');

    await t.test(
      'an admission policy receives the object and its parameters converted to the version that the policy names',
      async (t) => {
        const metadata = { name: 'converted' };
        await configure('validatingadmissionpolicies', {
          metadata,
          spec: {
            failurePolicy: 'Ignore',
            matchConstraints: { resourceRules: rules },
            paramKind: { apiVersion: 'converted.test/v1', kind: 'Host' },
            validations: [{ expression: 'object.spec.hostPort != params.spec.hostPort' }],
          },
        });
        const paramRef = { name: 'banned', parameterNotFoundAction: 'Deny' };
        await configure('validatingadmissionpolicybindings', {
          metadata,
          spec: { policyName: 'converted', validationActions: ['Deny'], paramRef },
        });
        t.equal((await make('judged', { host: 'evil', port: '1' })).code, 422);
        t.equal((await make('judged', { host: 'good', port: '1' })).code, 201);
      },
    );

    await t.test(
      'an object patched by a mutating webhook is converted back to the API version of the request',
      async (t) => {
        const seen: Asked[] = [];
        answers.set('converted', (asked) => {
          seen.push(asked);
          return asked.operation === 'DELETE'
            ? {}
            : patch({ op: 'replace', path: '/spec/hostPort', value: 'patched:2' });
        });
        const matchConditions = [{ name: 'v1', expression: 'object == null || has(object.spec.hostPort)' }];
        await configure('mutatingwebhookconfigurations', {
          metadata: { name: 'converted' },
          webhooks: [webhook('converted', { rules, matchConditions, failurePolicy: 'Ignore' })],
        });
        t.same((await make('patched', { host: 'a', port: '1' })).json.spec, { host: 'patched', port: '2' });
        await client.patch(`${hosts}/patched`, { spec: { port: '3' } });
        await client.remove(`${hosts}/patched`);
        const inV1 = (hostPort: string) => ({ apiVersion: 'converted.test/v1', spec: { hostPort } });
        // Only the last call for each operation is checked, because a write that started from a stale cached object is
        // retried and calls the webhook again.
        const last = ['CREATE', 'UPDATE', 'DELETE'].map((wanted) =>
          seen.findLast(({ operation }) => operation === wanted),
        );
        t.has(last, [
          { kind: { version: 'v1' }, requestKind: { version: 'v2' }, object: inV1('a:1') },
          { object: inV1('patched:3'), oldObject: inV1('patched:2') },
          { object: null, oldObject: inV1('patched:2') },
        ]);
      },
    );
  },
);

t.test(
  'a request fails if its object cannot be converted for an admission webhook, even with failurePolicy Ignore',
  async (t) => {
    await defineHosts(client, {
      group: 'broken.test',
      stored: 'v2',
      webhook: { url: 'https://127.0.0.1:1/', ca: authority.ca },
    });
    await configure('validatingwebhookconfigurations', {
      metadata: { name: 'broken' },
      webhooks: [webhook('deny', { rules: hostRules('broken.test'), failurePolicy: 'Ignore' })],
    });
    const made = await client.create(hostsAt('broken.test/v2'), host('broken.test/v2', 'a', { host: 'a' }));
    t.match(outcome(made), /^500 .*conversion webhook/u);
  },
);

t.test(
  'without a conversion webhook, a custom resource keeps its v2-only fields when admission mutates it as a v1 object',
  async (t) => {
    await defineHosts(client, { group: 'plain.test', stored: 'v2' });
    const [metadata, rules] = [{ name: 'plain' }, hostRules('plain.test')];
    answers.set('plain', () => patch({ op: 'add', path: '/spec/note', value: 'webhook' }));
    await configure('mutatingwebhookconfigurations', { metadata, webhooks: [webhook('plain', { rules })] });
    const expression = 'Object{metadata: Object.metadata{labels: {"seen": object.apiVersion.split("/")[1]}}}';
    await configure('mutatingadmissionpolicies', {
      metadata,
      spec: {
        matchConstraints: { resourceRules: [{ ...rules[0], operations: ['CREATE'] }] },
        reinvocationPolicy: 'Never',
        mutations: [{ patchType: 'ApplyConfiguration', applyConfiguration: { expression } }],
      },
    });
    await configure('mutatingadmissionpolicybindings', { metadata, spec: { policyName: 'plain' } });
    const made = await client.create(hostsAt('plain.test/v2'), host('plain.test/v2', 'a', { host: 'a' }));
    t.has(made.json, {
      apiVersion: 'plain.test/v2',
      metadata: { labels: { seen: 'v1' } },
      spec: { host: 'a', note: 'webhook' },
    });
  },
);

t.test('a policy denies a creation before its resourceVersion or its taken name is rejected', async (t) => {
  const { json: copy } = await create('copies', 'original');
  await configure('validatingadmissionpolicies', {
    metadata: { name: 'copies' },
    spec: { ...constraints('copies'), validations: [{ expression: '!has(object.data)', message: 'no data' }] },
  });
  await configure('validatingadmissionpolicybindings', {
    metadata: { name: 'copies' },
    spec: { policyName: 'copies', validationActions: ['Deny'] },
  });
  t.match(outcome(await client.create(configMaps, { ...copy, data: { a: '1' } })), /^422 .*no data$/u);
  t.equal(
    outcome(await client.create(configMaps, copy)),
    '400 resourceVersion should not be set on objects to be created',
  );
});
