/** Tests webhooks and admission policies that are loaded from files. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { apiServerOptionTable, apiServerOptions } from '@flotilla/apiserver';
import { parseOptions } from '@flotilla/base';
import { createDirectory } from '@flotilla/base/test/support/bench';
import { until } from '@flotilla/base/test/support/until';
import { startCluster } from '../support/cluster.ts';
import { admissionWrites, group, outcome, patch, rule, startWebhooks } from '../support/dynamic-admission.ts';

const head = (kind: string, name: string) => ({
  apiVersion: 'admissionregistration.k8s.io/v1',
  kind,
  metadata: { name },
});
const guard = 'guard.static.k8s.io';
const everything = { operations: ['CREATE'], apiGroups: ['*'], apiVersions: ['*'], resources: ['*'] };
const policy = (expression: string, more: object = {}) => ({
  ...head('ValidatingAdmissionPolicy', guard),
  spec: { matchConstraints: { resourceRules: [everything] }, validations: [{ expression }], ...more },
});
const binding = {
  ...head('ValidatingAdmissionPolicyBinding', guard),
  spec: { policyName: guard, validationActions: ['Deny'] },
};
const yamlOf = (objects: readonly object[]): string => objects.map((one) => JSON.stringify(one)).join('\n---\n');

/** Writes an AdmissionConfiguration with one plugin's manifests, and reads it as the API server does. */
async function load(t: Test, name: string, objects: readonly object[]) {
  const root = createDirectory(t, { pem: '' });
  const [staticManifestsDir, config] = [join(root, 'manifests'), join(root, 'admission.json')];
  const file = join(staticManifestsDir, 'all.yaml');
  mkdirSync(staticManifestsDir);
  writeFileSync(file, yamlOf(objects));
  writeFileSync(join(staticManifestsDir, 'README'), 'not: [a manifest');
  const apiVersion = 'apiserver.config.k8s.io/v1';
  const kind = name.endsWith('Webhook') ? 'WebhookAdmissionConfiguration' : `${name}Configuration`;
  const plugins = [{ name, configuration: { apiVersion, kind, staticManifestsDir } }];
  writeFileSync(config, JSON.stringify({ apiVersion, kind: 'AdmissionConfiguration', plugins }));
  const tls = ['tls-cert-file', 'tls-private-key-file'].map((flag) => `--${flag}=${root}/pem`);
  const argv = [...tls, `--admission-control-config-file=${config}`];
  const { pluginSettings = {} } = await apiServerOptions(parseOptions(apiServerOptionTable, { argv, env: {} }));
  return { pluginSettings, file };
}

t.test('a static policy guards the policies of the API too, and follows the valid edits of its files', async (t) => {
  const forbid = (name: string) => [policy(`object.metadata.name != '${name}'`), binding];
  const { pluginSettings, file } = await load(t, 'ValidatingAdmissionPolicy', forbid('bad'));
  const cluster = await startCluster({ pluginSettings });
  t.teardown(() => cluster.stop());
  const client = cluster.client();
  const { create } = admissionWrites(client);
  const createPolicy = (name: string) =>
    client.create(`${group}/validatingadmissionpolicies`, { ...policy('true'), metadata: { name } });
  t.equal((await create('a', 'good')).code, 201);
  t.match(outcome(await create('a', 'bad')), /^422 .*guard\.static\.k8s\.io/u);
  t.match(outcome(await createPolicy('bad')), /^422 .*guard\.static\.k8s\.io/u);
  t.match(outcome(await createPolicy('own.static.k8s.io')), /^422 .*reserved/u);

  writeFileSync(file, yamlOf([policy('not CEL'), binding]));
  await t.rejects(async () => pluginSettings.staticManifests?.[0]?.reload(), { code: 'INVALID_OPTIONS' });
  t.equal((await create('a', 'bad')).code, 422, 'the last valid manifests stay in force');
  writeFileSync(file, yamlOf(forbid('worse')));
  await until(async () => (await create('a', 'bad')).code, { equals: 201, pauseMs: 200 });
});

t.test('static webhooks are called before those of the API', async (t) => {
  const { answers, webhook, stop } = await startWebhooks();
  t.teardown(stop);
  for (const name of ['file', 'api'])
    answers.set(name, ({ object }) => patch({ op: 'add', path: '/data/by', value: `${object.data?.['by']} ${name}` }));
  const items = [{ ...head('MutatingWebhookConfiguration', 'z.static.k8s.io'), webhooks: [webhook('file')] }];
  const { pluginSettings } = await load(t, 'MutatingAdmissionWebhook', [{ apiVersion: 'v1', kind: 'List', items }]);
  const cluster = await startCluster({ pluginSettings });
  t.teardown(() => cluster.stop());
  const { create, configure } = admissionWrites(cluster.client());
  await configure('mutatingwebhookconfigurations', { metadata: { name: 'a' }, webhooks: [webhook('api')] });
  t.same(outcome(await create('a', 'order', { by: 'me' })), { by: 'me file api' });
});

t.test('the API server refuses to start with an invalid static manifest', async (t) => {
  const clientConfig = { service: { namespace: 'a', name: 'b' } };
  const hook = { name: 'a.b.c', clientConfig, rules: [rule], sideEffects: 'None', admissionReviewVersions: ['v1'] };
  const hooks = { ...head('ValidatingWebhookConfiguration', guard), webhooks: [hook] };
  const cases: readonly (readonly [objects: readonly object[], message: RegExp, plugin?: string])[] = [
    [[{ ...policy('true'), metadata: { name: 'plain' } }], /must end with \.static\.k8s\.io/u],
    [[policy('true'), policy('false')], /twice/u],
    [[binding], /policy guard\.static\.k8s\.io is not in/u],
    [[policy('true', { paramKind: { apiVersion: 'v1', kind: 'ConfigMap' } })], /parameters/u],
    [[policy('true', { typo: 1 })], /unknown field/u],
    [[hooks], /expected ValidatingAdmissionPolicy or/u],
    [[hooks], /needs a URL/u, 'ValidatingAdmissionWebhook'],
  ];
  for (const [objects, message, plugin = 'ValidatingAdmissionPolicy'] of cases)
    await t.rejects(load(t, plugin, objects), { code: 'INVALID_OPTIONS', message });
});
