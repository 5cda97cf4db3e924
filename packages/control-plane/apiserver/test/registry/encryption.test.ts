/**
 * Tests encryption at rest: the format of encrypted values in the store, and that encryption is transparent to API
 * clients.
 */
import { createDecipheriv } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import t from 'tap';
import { type ApiServerOptions, apiServerOptionTable, apiServerOptions } from '@flotilla/apiserver';
import { parseOptions } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { createEtcdClient } from '@flotilla/store-client';
import { encryptAnnotation } from '@flotilla/api';
import { createAuthority } from '../support/certificates.ts';
import { startCluster } from '../support/cluster.ts';
import { configMap, configMaps } from '../support/objects.ts';

const directory = mkdtempSync(join(tmpdir(), 'flotilla-encryption-'));
t.teardown(() => rmSync(directory, { recursive: true }));
const serving = await (await createAuthority()).server([{ type: 'ip', value: '127.0.0.1' }]);
const [cert, key] = [join(directory, 'cert'), join(directory, 'key')];
writeFileSync(cert, serving.cert);
writeFileSync(key, serving.key);

const encryptionOf = (...providers: readonly object[]) => encryptionFor(['secrets', '*.apps'], providers);

async function encryptionFor(
  resources: readonly string[],
  providers: readonly object[],
): Promise<NonNullable<ApiServerOptions['encryption']>> {
  const file = join(directory, 'encryption.json');
  const head = { apiVersion: 'apiserver.config.k8s.io/v1', kind: 'EncryptionConfiguration' };
  writeFileSync(file, JSON.stringify({ ...head, resources: [{ resources, providers }] }));
  const argv = [`--tls-cert-file=${cert}`, `--tls-private-key-file=${key}`, `--encryption-provider-config=${file}`];
  return (await apiServerOptions(parseOptions(apiServerOptionTable, { argv, env: {} }))).encryption ?? [];
}

const secretOf = (byte: number): Buffer => Buffer.alloc(32, byte);
const keysOf = (name: string, byte: number) => ({ keys: [{ name, secret: secretOf(byte).toString('base64') }] });
const gcm = { aesgcm: keysOf('one', 1) };
const box = { secretbox: keysOf('two', 2) };

const cluster = await startCluster({ encryption: await encryptionOf(gcm, { identity: {} }) });
t.teardown(() => cluster.stop());
const client = cluster.client();
const store = createEtcdClient({ endpoints: [cluster.etcd.endpoint] });
t.teardown(() => store.close());
const secrets = '/api/v1/namespaces/default/secrets';
const stored = async (resource: string, name: string): Promise<Buffer> => {
  const { kvs } = await store.kv.range({ key: `/registry/${resource}/default/${name}` });
  return Buffer.from(kvs[0]?.value ?? '');
};
const headOf = (value: Buffer): string => value.toString('latin1').split(':').slice(0, 5).join(':');

t.test(
  'a Secret is stored encrypted with a ciphertext tied to its storage path, and can still be listed and watched normally',
  async (t) => {
    const watch = client.watch(`${secrets}?watch=1`);
    const { code } = await client.create(secrets, { metadata: { name: 's' }, data: { password: 'aHVudGVyMg==' } });
    t.equal(code, 201);
    t.match((await watch.next()).object, { data: { password: 'aHVudGVyMg==' } });
    watch.stop();
    t.match((await client.get(secrets)).json.items, [{ metadata: { name: 's' }, data: { password: 'aHVudGVyMg==' } }]);

    const value = await stored('secrets', 's');
    t.equal(headOf(value), 'k8s:enc:aesgcm:v1:one');
    const sealed = value.subarray('k8s:enc:aesgcm:v1:one:'.length);
    const decipher = createDecipheriv('aes-256-gcm', secretOf(1), sealed.subarray(0, 12));
    decipher.setAAD(Buffer.from('/registry/secrets/default/s')).setAuthTag(sealed.subarray(-16));
    const text = Buffer.concat([decipher.update(sealed.subarray(12, -16)), decipher.final()]).toString();
    t.match(JSON.parse(text), { kind: 'Secret', data: { password: 'aHVudGVyMg==' } });

    await client.create(configMaps, configMap('open', { text: 'x' }));
    t.match((await stored('configmaps', 'open')).toString(), /^\{/u);
  },
);

t.test('a no-op update re-encrypts a Secret that was encrypted with an older key', async (t) => {
  const rotated = cluster.client(cluster.admin, await cluster.another({ encryption: await encryptionOf(box, gcm) }));
  const { json } = await rotated.get(`${secrets}/s`);
  t.equal((await rotated.send(`${secrets}/s`, { method: 'PUT', body: json })).code, 200);
  t.equal(headOf(await stored('secrets', 's')), 'k8s:enc:secretbox:v1:two');
  const renewed = await rotated.get(`${secrets}/s`);
  t.match(renewed.json.data, { password: 'aHVudGVyMg==' });
  t.equal((await rotated.send(`${secrets}/s`, { method: 'PUT', body: renewed.json })).code, 200);
  t.equal((await rotated.get(`${secrets}/s`)).json.metadata.resourceVersion, renewed.json.metadata.resourceVersion);
});

t.test('reading a Secret whose encryption key is not configured fails with an error that names the key', async (t) => {
  const { code, json } = await client.get(`${secrets}/s`);
  t.match(
    [code, json.message],
    [500, /no provider of the encryption configuration can decrypt k8s:enc:secretbox:v1:two:/u],
  );
  t.match(await client.get(secrets), { code: 500, text: '/registry/secrets/default/s ' });
  // A ciphertext that is copied to another store key cannot be decrypted.
  await client.create(secrets, { metadata: { name: 'own' }, data: {} });
  await store.kv.put({ key: '/registry/secrets/default/moved', value: await stored('secrets', 'own') });
  t.equal((await client.get(`${secrets}/moved`)).code, 500);
});

t.test(
  'an unencrypted Secret is readable only if the encryption configuration includes the identity provider',
  async (t) => {
    const strict = cluster.client(cluster.admin, await cluster.another({ encryption: await encryptionOf(gcm) }));
    const value = JSON.stringify({
      apiVersion: 'v1',
      kind: 'Secret',
      metadata: { name: 'plain', namespace: 'default' },
    });
    await store.kv.put({ key: '/registry/secrets/default/plain', value });
    t.match((await strict.get(`${secrets}/plain`)).json, {
      code: 500,
      message: /add `identity` as the last provider/u,
    });
    t.equal((await client.get(`${secrets}/plain`)).code, 200);
  },
);

t.test('an invalid EncryptionConfiguration is rejected at startup', async (t) => {
  const refused = (provider: object, message: RegExp) =>
    t.rejects(encryptionOf(provider), { code: 'INVALID_OPTIONS', message });
  await refused(
    { aesgcm: { keys: [{ name: 'a', secret: 'AAAA' }] } },
    /the secret of a must have 16, 24, 32 bytes, not 3/u,
  );
  await refused({ kms: {} }, /kms is not known here/u);
  await refused({ ...gcm, ...box }, /each provider is one of/u);
  for (const resources of [['*'], ['secrets.*'], ['secrets.'], ['*.*', 'secrets'], ['*.', 'secrets'], ['a.b', 'a.b']]) {
    await t.rejects(encryptionFor(resources, [gcm]), { code: 'INVALID_OPTIONS' }, resources.join(', '));
  }
});

t.test('custom resources are encrypted like Secrets if their definition says so, or if they already are', async (t) => {
  const own = await startCluster({
    encryption: await encryptionOf(gcm),
    advertised: { address: '10.0.0.2', port: 6443 },
  });
  const etcd = createEtcdClient({ endpoints: [own.etcd.endpoint] });
  t.teardown(async () => {
    etcd.close();
    await own.stop();
  });
  const admin = own.client();
  const definition = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions/vaults.example.com';
  const vaults = '/apis/example.com/v1/vaults';
  const vault = (name: string) => ({
    apiVersion: 'example.com/v1',
    kind: 'Vault',
    metadata: { name },
    word: 'hunter2',
  });
  const valueOf = async (name: string) =>
    Buffer.from((await etcd.kv.range({ key: `/registry/example.com/vaults/${name}` })).kvs[0]?.value ?? '');
  const hasKey = async (name: string, head: string) => headOf(await valueOf(name)) === head || undefined;
  const annotate = (value: string | null) =>
    admin.patch(definition, { metadata: { annotations: { [encryptAnnotation]: value } } });
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
  await admin.create(dirname(definition), {
    metadata: { name: basename(definition) },
    spec: {
      group: 'example.com',
      scope: 'Cluster',
      names: { kind: 'Vault', plural: 'vaults' },
      versions: [{ name: 'v1', served: true, storage: true, schema }],
    },
  });
  await until(async () => (await admin.create(vaults, vault('old'))).code === 201 || undefined);
  t.match(String(await valueOf('old')), 'hunter2', 'a definition without the annotation is not encrypted');

  await annotate('true');
  await until(() => hasKey('old', 'k8s:enc:aesgcm:v1:one'));
  await admin.create(vaults, vault('new'));
  t.equal(headOf(await valueOf('new')), 'k8s:enc:aesgcm:v1:one');
  t.notMatch(String(await valueOf('new')), 'hunter2');

  // This is what 0.2.0 leaves behind: encrypted and plain objects under a definition without the annotation.
  await annotate(null);
  await etcd.kv.put({ key: '/registry/example.com/vaults/plain', value: JSON.stringify(vault('plain')) });
  const next = own.client(own.admin, await own.another({ encryption: await encryptionOf(box, gcm) }));
  t.match((await next.get(vaults)).json.items, [vault('new'), vault('old'), vault('plain')]);
  await next.create(vaults, vault('later'));
  t.equal(headOf(await valueOf('later')), 'k8s:enc:secretbox:v1:two');
  await until(() => hasKey('old', 'k8s:enc:secretbox:v1:two'));
  await until(() => hasKey('plain', 'k8s:enc:secretbox:v1:two'));
  const { count } = await etcd.kv.range({ key: '/flotilla/encryption/readers/10.0.0.2' });
  t.equal(count, 1, 'a server of 0.2.0 sees that this server can read what it encrypts');
});
