/** Tests how kubeconfig files are loaded, and how createApiClient validates the server's address. */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createApiClient, loadKubeconfig } from '@flotilla/api-client';
import t from 'tap';

const base64 = (text: string): string => Buffer.from(text).toString('base64');

function kubeconfig(cluster: string, user: string): string {
  return `
apiVersion: v1
kind: Config
current-context: main
contexts: [{ name: main, context: { cluster: c, user: u } }]
clusters: [{ name: c, cluster: { server: "https://127.0.0.1:6443", ${cluster} } }]
users: [{ name: u, user: { ${user} } }]
`;
}

t.test(
  'loadKubeconfig reads certificates that are embedded in the kubeconfig or stored in files next to it',
  async (t) => {
    const directory = t.testdir({ 'client.crt': 'CERT', 'client.key': 'KEY' });
    const path = join(directory, 'config');
    const user = 'client-certificate: client.crt, client-key: client.key';
    await writeFile(path, kubeconfig(`certificate-authority-data: ${base64('CA')}, tls-server-name: api`, user));
    t.same(await loadKubeconfig(path), {
      server: 'https://127.0.0.1:6443',
      token: undefined,
      tls: { ca: 'CA', cert: 'CERT', key: 'KEY', serverName: 'api' },
    });
  },
);

t.test('loadKubeconfig accepts a user that has a token and no client certificate', async (t) => {
  const path = join(t.testdir(), 'config');
  await writeFile(path, kubeconfig(`certificate-authority-data: ${base64('CA')}`, 'token: secret'));
  t.match(await loadKubeconfig(path), { token: 'secret', tls: { ca: 'CA' } });
});

t.test('loadKubeconfig rejects an invalid kubeconfig with an error that names the file and the problem', async (t) => {
  const directory = t.testdir();
  const fails = async (text: string, message: RegExp, context?: string): Promise<void> => {
    const path = join(directory, 'config');
    await writeFile(path, text);
    const loading = loadKubeconfig(path, context === undefined ? {} : { context });
    await t.rejects(loading, { code: 'INVALID_KUBECONFIG', message });
  };
  await fails('{}', /config: no context is set/);
  await fails('- list', /not a YAML or JSON object/);
  await fails(kubeconfig('', 'exec: { command: aws }'), /"exec" credentials are not supported/);
  await fails(kubeconfig('', 'as: jane'), /impersonation with "as" is not supported/);
  await fails(kubeconfig('', 'client-certificate: nowhere.crt'), /nowhere\.crt/);
  await fails(kubeconfig('', 'token: x'), /context "other" not found/, 'other');
  await t.rejects(loadKubeconfig(join(directory, 'absent')), { code: 'INVALID_KUBECONFIG' });
});

t.test('createApiClient rejects a malformed server URL, and an HTTPS server without a CA certificate', (t) => {
  const make = (server: string) => () => createApiClient({ transport: 'rest', server });
  t.throws(make('127.0.0.1:6443'), { code: 'INVALID_SERVER' });
  t.throws(make('https://127.0.0.1:6443'), /needs a certificate authority/);
  t.throws(
    () => createApiClient({ transport: 'grpc', server: 'http://127.0.0.1:6443/prefix' }),
    /does not support a path/,
  );
  t.end();
});
