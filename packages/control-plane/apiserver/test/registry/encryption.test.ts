/**
 * Tests encryption at rest: the format of encrypted values in the store, and that encryption is transparent to API
 * clients.
 */
import { createDecipheriv } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { type ApiServerOptions, apiServerOptionTable, apiServerOptions } from '@flotilla/apiserver';
import { parseOptions, silentLogger } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { createEtcdClient } from '@flotilla/store-client';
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

t.test('deployed Secrets are encrypted with the key for Secrets, once every server can read them', async (t) => {
  const own = await startCluster();
  const etcd = createEtcdClient({ endpoints: [own.etcd.endpoint] });
  t.teardown(async () => {
    etcd.close();
    await own.stop();
  });
  const manifest = '/registry/apps.clusternet.io/manifests/default/secret';
  const valueOf = async () => Buffer.from((await etcd.kv.range({ key: manifest })).kvs[0]?.value ?? '').toString();
  await etcd.kv.put({ key: manifest, value: '{"password":"hunter2"}' });
  await own.client().create('/api/v1/nodes', {
    metadata: { name: 'old', labels: { 'node-role.kubernetes.io/control-plane': '' } },
    status: { addresses: [{ type: 'InternalIP', address: '10.0.0.2' }] },
  });
  const encryption = await encryptionOf(gcm);
  const warnings: unknown[] = [];
  await own.another({ encryption, logger: { ...silentLogger, warn: (_, fields) => void warnings.push(fields) } });
  await until(() => JSON.stringify(warnings).includes('10.0.0.2') || undefined);
  t.match(await valueOf(), 'hunter2');
  await own.another({ encryption, advertised: { address: '10.0.0.2', port: 6443 } });
  await until(async () => (await valueOf()).startsWith('k8s:enc:aesgcm:v1:one:') || undefined);
  t.notMatch(await valueOf(), 'hunter2');
});
