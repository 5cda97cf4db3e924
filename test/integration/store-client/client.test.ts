/** Runs the same tests of `connect()` from `flotilla/store` on Flotilla's store and on a real etcd. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { until } from '@flotilla/base/test/support/until';
import { certificateFiles } from '@flotilla/wire/test/support/certificate-files';
import t, { type Test } from 'tap';
import { ourThree, serverKinds } from '../../conformance/etcd/support/servers.ts';
import { root } from '../../support/readme.ts';
import { missingTools } from '../../support/tools.ts';
import { testKeys } from './keys.ts';
import { testLocks } from './locks.ts';
import { type Members, startMembers, storeCommands } from './members.ts';

for (const [name, command] of Object.entries(storeCommands)) {
  t.test(`the store's client works on ${name}`, { skip: missingTools('etcd', 'etcdctl') }, async (t) => {
    const store = await startMembers(t, command, 1);
    await t.test('keys', (t) => testKeys(t, store));
    await t.test('locks', (t) => testLocks(t, store));
    await t.test('calls, watches and locks log in again when their token is no longer valid', (t) =>
      testLogin(t, store),
    );
  });
}

async function testLogin(t: Test, store: Members): Promise<void> {
  const login = { user: 'app', password: 'secret' };
  const client = await store.connect(t, { login });
  const commands = [
    'user add root:root',
    'user add app:secret',
    'role add app',
    'role grant-permission app readwrite app/ --prefix',
    'user grant-role app app',
    'auth enable',
  ];
  for (const command of commands) store.etcdctl(...command.split(' '));
  await t.rejects(store.connect(t, { login: { ...login, password: 'wrong' } }), { code: 'ETCD_UNAUTHENTICATED' });
  const lock = await client.lock('app/lock', { ttlSeconds: 300 });
  const waiting = client.lock('app/lock');
  await until(() => store.etcdctl('--user=root:root', 'get', '--prefix', 'app/', '-w=json'), { includes: '"count":2' });
  const invalidateTokens = () => {
    store.etcdctl('--user=root:root', 'auth', 'disable');
    store.etcdctl('auth', 'enable');
  };
  invalidateTokens();
  const view = await client.view('app/');
  invalidateTokens();
  await lock.release();
  await (await waiting).put('app/key', 'value');
  await until(() => view.current.has('app/key'));
  await t.rejects(client.put('other', ''), { code: 'ETCD_PERMISSION_DENIED' });
  await t.rejects(client.view('other'), { code: 'ETCD_PERMISSION_DENIED' });
  await t.rejects(client.lock('other'), { code: 'ETCD_PERMISSION_DENIED' });
}

for (const kind of serverKinds.filter((one) => one !== ourThree)) {
  t.test(`the guide's examples print what they say, over mutual TLS (${kind.name})`, async (t) => {
    const files = await certificateFiles(t);
    const { cert, key } = await files.make('store', { hosts: ['127.0.0.1', 'localhost'] });
    const server = await kind.start({
      all: { 'cert-file': cert, 'key-file': key, 'trusted-ca-file': files.ca, 'client-cert-auth': true },
      tls: { ca: files.authority.ca, cert: readFileSync(cert), key: readFileSync(key) },
    });
    t.teardown(() => server.stop());
    const env = {
      FLOTILLA_STORE_ENDPOINTS: server.targets.join(),
      FLOTILLA_STORE_SERVER_NAME: 'localhost',
      FLOTILLA_STORE_CACERT: files.ca,
      FLOTILLA_STORE_CERT: cert,
      FLOTILLA_STORE_KEY: key,
    };
    for (const name of ['store-client', 'store-recipes']) {
      const guide = readFileSync(join(root, `docs/guides/${name}.md`), 'utf8');
      const examples = [...guide.matchAll(/```js\n(.*?)\n```/gs)].map(([, code = '']) => code);
      const tooLong = examples.filter((code) => code.split('\n').length > 10);
      t.strictSame(tooLong, [], 'no example has more than ten lines');
      const program = examples.join('\n');
      const args = ['--input-type=module', '-e', program];
      const output = await promisify(execFile)(process.execPath, args, { cwd: root, env });
      const stdout = [...program.matchAll(/console\.log.* \/\/ (.*\n)/g)].map(([, line]) => line).join('');
      t.strictSame(output, { stdout, stderr: '' }, name);
    }
  });
}
