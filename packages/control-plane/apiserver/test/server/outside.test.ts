/** Tests that webhooks and OIDC providers are reached with the machine's CAs, and through its proxy unless they are local. */
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { apiServerOptionTable, apiServerOptions } from '@flotilla/apiserver';
import { dialTcp, joinSockets, parseOptions, systemClock, systemRandomness } from '@flotilla/base';
import { loadWebhookKubeconfig } from '@flotilla/base/kubeconfig';
import { createOutsideHttps } from '@flotilla/base/outside-https';
import t from 'tap';
import { openIdProvider } from '../../dist/authentication/oidc/provider.js';
import { diskFiles } from '../../dist/config/file-source.js';
import { chooseProxy, reachOutside } from '../../dist/egress/outside.js';
import { createWebhookClient } from '../../dist/egress/post-json.js';
import { reviewWebhook } from '../../dist/egress/review-webhook.js';
import { createAuthority } from '../support/certificates.ts';
import { startJsonServer } from '../support/json-server.ts';

const [authority, another] = [await createAuthority(), await createAuthority('another')];
const names = ['far.example.test', 'hook.default.svc'].map((value) => ({ type: 'dns', value }) as const);
const server = await startJsonServer(await authority.server([...names, { type: 'ip', value: '127.0.0.1' }]));
const port = Number(new URL(server.url).port);
const far = 'https://far.example.test';

const tunnels: string[] = [];
const proxy = createServer().on('connect', ({ url, headers }, client) => {
  tunnels.push(`${url} ${headers['proxy-authorization']}`);
  client.write('HTTP/1.1 200 OK\r\n\r\n');
  joinSockets(client, connect(port, '127.0.0.1'));
});
await once(proxy.listen(0, '127.0.0.1'), 'listening');
const proxyUrl = `http://ann:secret@127.0.0.1:${(proxy.address() as AddressInfo).port}`;
const tunnel = `far.example.test:443 Basic ${btoa('ann:secret')}`;

const directory = mkdtempSync(join(tmpdir(), 'flotilla-outside-'));
const env = { SSL_CERT_FILE: join(directory, 'ca.crt'), SSL_CERT_DIR: '', HTTPS_PROXY: proxyUrl };
writeFileSync(env.SSL_CERT_FILE, authority.ca);
const outside = reachOutside(createOutsideHttps(env), []);
t.beforeEach(() => void tunnels.splice(0));
t.teardown(async () => {
  proxy.close();
  await server.close();
  rmSync(directory, { recursive: true });
});

t.test("an OIDC provider is reached through the proxy, with the machine's CAs unless it has its own", async (t) => {
  server.answer('/.well-known/openid-configuration', () => ({ issuer: far, jwks_uri: `${far}/keys` }));
  server.answer('/keys', () => ({ keys: [] }));
  t.same(await openIdProvider({ issuer: far }, outside).readKeys(), []);
  t.same(tunnels, [tunnel, tunnel]);
  await t.rejects(openIdProvider({ issuer: far, ca: another.ca }, outside).readKeys(), /certificate/u);
});

t.test('only the admission webhooks outside the cluster and the machine go through the proxy', async (t) => {
  server.answer('/?timeout=600s', () => ({ isReached: true }));
  const webhooks = createWebhookClient({ dial: dialTcp, outside }, systemClock);
  t.teardown(() => webhooks.close());
  const metadata = { labels: { 'kubernetes.io/service-name': 'hook' } };
  const reader = {
    get: async () => ({ spec: { ports: [{ port: 443 }] } }) as never,
    list: async () => [{ metadata, ports: [{ port }], endpoints: [{ addresses: ['127.0.0.1'] }] }] as never,
  };
  for (const client of [
    { url: far },
    { url: far },
    { url: server.url },
    { service: { namespace: 'default', name: 'hook' } },
  ])
    t.same(await webhooks.post({ client, body: {}, timeoutSeconds: 600 }, reader), { isReached: true });
  t.same(tunnels, [tunnel]);
});

t.test(
  "a review webhook's kubeconfig needs no CA for its client certificate, and may name its own proxy",
  async (t) => {
    const { cert, key } = await authority.client('apiserver', []);
    const kind = { group: 'authentication.k8s.io', kind: 'TokenReview' } as const;
    server.answer('/review', ({ client }) => ({ apiVersion: `${kind.group}/v1`, kind: kind.kind, status: { client } }));
    const direct = reachOutside(createOutsideHttps({ ...env, HTTPS_PROXY: '' }), []);
    for (const [reach, cluster] of [
      [outside, {}],
      [direct, { 'proxy-url': proxyUrl }],
    ] as const) {
      const kubeconfig = JSON.stringify({
        'current-context': 'c',
        contexts: [{ name: 'c', context: { cluster: 'c', user: 'u' } }],
        clusters: [{ name: 'c', cluster: { server: `${far}/review`, ...cluster } }],
        users: [{ name: 'u', user: { 'client-certificate-data': btoa(cert), 'client-key-data': btoa(key) } }],
      });
      const settings = { server: await loadWebhookKubeconfig('hook.conf', () => kubeconfig), version: 'v1' } as const;
      const ask = reviewWebhook(settings, kind, { outside: reach, clock: systemClock, randomness: systemRandomness });
      t.same(await ask({}), { client: 'apiserver' });
    }
    t.same(tunnels, [tunnel, tunnel]);
  },
);

t.test('a URL that names a Service or loopback gets no proxy', async (t) => {
  const choose = chooseProxy(createOutsideHttps({ ...env, NO_PROXY: '.corp.example' }), ['10.96.0.0/12', 'fd00::/108']);
  const direct = [
    'a.b.svc',
    'a.b.svc.cluster.local.',
    '10.96.0.9',
    '[fd00::9]',
    'localhost',
    'a.localhost',
    '[::1]',
    'a.corp.example',
  ];
  const proxied = ['a.svc.example.com', 'notsvc', '10.112.0.1'];
  t.same(
    [...direct, ...proxied].filter((host) => !choose(new URL(`https://${host}`))),
    direct,
  );
});

t.test("the API server's options take the machine's CAs from the one reading of its configuration", async (t) => {
  const { cert, key } = await authority.server(names);
  const files: Readonly<Record<string, string>> = { cert, key };
  const argv = ['--tls-cert-file=cert', '--tls-private-key-file=key'];
  const source = { ...diskFiles, readText: (path: string) => files[path] ?? '', readMachineCas: () => [another.ca] };
  const { outsideHttps } = await apiServerOptions(parseOptions(apiServerOptionTable, { argv, env: {} }), source);
  t.strictSame(outsideHttps?.cas(), [another.ca]);
});
