/** Checks that a controller works with the kubeconfigs that kubectl works with, and has the same identity. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type RequestListener, createServer } from 'node:http';
import { createServer as createHttpsServer, request } from 'node:https';
import { type AddressInfo, type Server, type Socket, connect, createServer as createTcpServer } from 'node:net';
import { join } from 'node:path';
import { joinSockets, silentLogger } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import * as sdk from 'flotilla/client';
import t, { type Test } from 'tap';
import { selfSigned } from '../../integration/components/api-server.ts';
import { longTimeouts, runCommand, smallCluster, startCluster } from '../../support/cluster.ts';
import { controlPlaneMissing, startControlPlane } from '../../support/control-plane/control-plane.ts';
import { kubernetesProgram, skipWithout } from '../../support/programs.ts';

const skip = skipWithout('kubernetes');
const reviews = { group: 'authentication.k8s.io', version: 'v1', resource: 'selfsubjectreviews' };

async function readIdentity({ transport }: sdk.ApiClient): Promise<unknown> {
  const review = { apiVersion: 'authentication.k8s.io/v1', kind: 'SelfSubjectReview' };
  return ((await transport.create(reviews, review, {})) as { status: unknown }).status;
}

/** Makes the ServiceAccount `team/app` the administrator of its namespace, and returns a token for it. */
async function createTenant(admin: sdk.ApiClient): Promise<string> {
  const metadata = { namespace: 'team', name: 'app' };
  await admin.resource(sdk.namespaces).create({ apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'team' } });
  await admin.resource(sdk.serviceAccounts).create({ apiVersion: 'v1', kind: 'ServiceAccount', metadata });
  await admin.resource(sdk.roleBindings).create({
    apiVersion: 'rbac.authorization.k8s.io/v1',
    kind: 'RoleBinding',
    metadata,
    roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'cluster-admin' },
    subjects: [{ kind: 'ServiceAccount', ...metadata }],
  });
  await admin.resource(sdk.secrets).create({ apiVersion: 'v1', kind: 'Secret', metadata });
  const body = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenRequest', metadata, spec: {} };
  const response = await admin.resource(sdk.serviceAccounts).subresource('token').create(metadata, body);
  return (response as { status: { token: string } }).status.token;
}

/** Starts gateways, which add the administrator's certificate and speak only HTTP/1.1, and proxies, which tunnel. */
async function startIntermediaries(t: Test, { server, tls }: sdk.KubeconfigOptions) {
  const listen = async (listener: Server): Promise<string> => {
    const sockets: Socket[] = [];
    listener.on('connection', (socket) => sockets.push(socket));
    await once(listener.listen(0, '127.0.0.1'), 'listening');
    t.teardown(() => {
      listener.close();
      for (const socket of sockets) socket.destroy();
    });
    return `127.0.0.1:${(listener.address() as AddressInfo).port}`;
  };
  const forward =
    (prefix: string, login?: string): RequestListener =>
    (incoming, response) => {
      const {
        method,
        url = '',
        headers: { authorization, host: _, ...headers },
      } = incoming;
      if (!url.startsWith(prefix) || authorization !== login) return void response.writeHead(403).end();
      const call = request(server + url.slice(prefix.length), { ...tls, method, headers, agent: false }, (answer) =>
        answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
      );
      incoming.pipe(call).on('error', () => response.destroy());
      response.on('close', () => call.destroy());
    };
  const relay = (socket: Socket, reply: string | Buffer): void => {
    socket.write(reply);
    joinSockets(socket, connect(Number(new URL(server).port), '127.0.0.1'));
  };
  const onConnect = (_: unknown, socket: Socket): void => relay(socket, 'HTTP/1.1 200 OK\r\n\r\n');
  const onSocks = (socket: Socket): void =>
    void socket.once('data', () => {
      socket.write(Buffer.of(5, 0));
      socket.once('data', () => relay(socket, Buffer.of(5, 0, 0, 1, 0, 0, 0, 0, 0, 0)));
    });
  const certificate = await selfSigned();
  return {
    ca: certificate.cert,
    plain: await listen(createServer(forward('')).on('connect', onConnect)),
    prefixed: await listen(createServer(forward('/k8s/c1'))),
    bearer: await listen(createHttpsServer(certificate, forward('', 'Bearer abc')).on('connect', onConnect)),
    basic: await listen(createHttpsServer(certificate, forward('', `Basic ${btoa('ada:abc')}`))),
    socks: await listen(createTcpServer(onSocks)),
  };
}

async function checkKubeconfigs(t: Test, kubeconfig: string): Promise<void> {
  const access = await sdk.loadKubeconfig(kubeconfig);
  const admin = sdk.createApiClient({ ...access, transport: 'rest' });
  t.teardown(() => admin.close());
  const token = await createTenant(admin);
  const via = await startIntermediaries(t, access);
  const { ca = '', cert = '', key = '' } = access.tls ?? {};
  const directory = t.testdir({ ca, cert, key, token, 'gateway-ca': via.ca, empty: '', first: {} });
  const save = (name: string, content: object): string => {
    writeFileSync(join(directory, name), JSON.stringify(content));
    return join(directory, name);
  };
  const apiVersion = 'client.authentication.k8s.io/v1';
  writeFileSync(join(directory, 'plugin'), '#!/bin/sh\nexec cat "$OUTPUT"\n', { mode: 0o755 });
  const plugin = (name: string, status: object) => {
    const env = [{ name: 'OUTPUT', value: save(name, { apiVersion, kind: 'ExecCredential', status }) }];
    return { exec: { apiVersion, command: './plugin', env, interactiveMode: 'Never' } };
  };
  const issuedCertificate = { clientCertificateData: cert, clientKeyData: key };
  const direct = { server: access.server, 'certificate-authority': 'ca' };
  const owner = { 'client-certificate': 'cert', 'client-key': 'key' };
  const hidden = { ...direct, server: 'https://kubernetes:1' };
  const gateway = (address: string) => ({
    server: `https://${address}`,
    'certificate-authority': 'gateway-ca',
    'tls-server-name': 'localhost',
  });
  const config = (cluster: object, user: object) => ({
    'current-context': 'x',
    contexts: [{ name: 'x', context: { cluster: 'x', user: 'x' } }],
    clusters: [{ name: 'x', cluster }],
    users: [{ name: 'x', user }],
  });
  const merged = [
    join(directory, 'missing'),
    join(directory, 'empty'),
    save('first/config', { users: [{ name: 'x', user: { tokenFile: '../token' } }] }),
    save('last', config(direct, owner)),
  ];
  const cases: Record<string, { cluster?: object; user?: object; env?: Record<string, string> }> = {
    plain: {},
    'namespace-admin': { user: { token } },
    'merged-files': { env: { KUBECONFIG: merged.join(':') } },
    'skip-verify': { cluster: { server: access.server, 'insecure-skip-tls-verify': true } },
    'system-ca': { cluster: { server: access.server }, env: { SSL_CERT_FILE: join(directory, 'ca') } },
    'plain-http': { cluster: { server: `http://${via.plain}` }, user: { token: 'must not be sent' } },
    'path-prefix': { cluster: { server: `http://${via.prefixed}/k8s/c1` }, user: {} },
    'http1-gateway': { cluster: gateway(via.bearer), user: { token: 'abc' } },
    password: { cluster: gateway(via.basic), user: { username: 'ada', password: 'abc' } },
    'exec-token': { user: plugin('issued-token', { token }) },
    'exec-certificate': { user: plugin('issued-certificate', issuedCertificate) },
    oidc: {
      user: {
        'auth-provider': {
          name: 'oidc',
          config: { 'id-token': token, 'client-id': 'a', 'idp-issuer-url': 'https://a.invalid' },
        },
      },
    },
    impersonation: {
      user: {
        ...owner,
        as: 'ada',
        'as-uid': '7',
        'as-groups': ['a', 'system:masters'],
        'as-user-extra': { 'a.io/b': ['c'] },
      },
    },
    'http-proxy': { cluster: { ...hidden, 'proxy-url': `http://${via.plain}` } },
    'https-proxy': {
      cluster: { server: hidden.server, 'insecure-skip-tls-verify': true, 'proxy-url': `https://${via.bearer}` },
    },
    'socks-proxy': { cluster: { ...hidden, 'proxy-url': `socks5://${via.socks}` } },
    'proxy-variable': { cluster: hidden, env: { HTTPS_PROXY: `http://${via.plain}` } },
  };
  for (const [name, { cluster = direct, user = owner, env: variables }] of Object.entries(cases)) {
    await t.test(`a controller has kubectl's identity with the kubeconfig "${name}"`, async (t) => {
      const env = {
        PATH: process.env['PATH'],
        HOME: directory,
        KUBECONFIG: save('config', config(cluster, user)),
        ...variables,
      };
      const oracle = await runCommand(kubernetesProgram('kubectl'), ['auth', 'whoami', '-o', 'json'], { env });
      t.equal(oracle.code, 0, oracle.stderr);
      t.intercept(process, 'env', { value: env });
      const stop = new AbortController();
      let identity: unknown;
      await sdk.runController({
        name,
        namespace: 'team',
        kind: sdk.secrets,
        signal: stop.signal,
        logger: silentLogger,
        endpoints: false,
        reconcile: async (_, { client }) => void (identity = await readIdentity(client).finally(() => stop.abort())),
      });
      t.same(identity, (JSON.parse(oracle.stdout) as { status: unknown }).status);
    });
  }

  const open = async (t: Test, transport: 'auto' | 'rest', content: object): Promise<sdk.ApiClient> => {
    const env = { PATH: process.env['PATH'], KUBECONFIG: save('config', content) };
    const client = sdk.createApiClient({ ...(await sdk.findCredentials({ env })), transport });
    t.teardown(() => client.close());
    return client;
  };
  await t.test("a client replaces a plugin's rejected credential with a new token or certificate", async (t) => {
    for (const [transport, next] of [
      ['auto', { token }],
      ['rest', issuedCertificate],
    ] as const) {
      const client = await open(t, transport, config(direct, plugin('rotated', { token: 'revoked' })));
      await t.rejects(readIdentity(client), { code: 401 });
      plugin('rotated', next);
      await until('the new credential is used', () => readIdentity(client).then(Boolean, () => false));
    }
  });
  await t.test(
    "a client verifies the server's certificate through a proxy, and without a CA in the kubeconfig",
    async (t) => {
      const proxied = { ...direct, server: 'https://api.invalid', 'proxy-url': `http://${via.plain}` };
      for (const cluster of [proxied, { server: access.server }])
        await t.rejects(readIdentity(await open(t, 'rest', config(cluster, owner))), /certificate/);
    },
  );
}

t.test('on Flotilla, a controller accepts the kubeconfigs that kubectl accepts', { skip }, async (t) => {
  const { kubeconfig } = await startCluster(t, { ...smallCluster, ...longTimeouts });
  await checkKubeconfigs(t, kubeconfig);
});

t.test(
  'on kube-apiserver, a controller accepts the kubeconfigs that kubectl accepts',
  { skip: controlPlaneMissing() },
  async (t) => {
    const { kubeconfig } = await startControlPlane(t, { store: 'real', apiserver: 'real' });
    await checkKubeconfigs(t, kubeconfig);
  },
);
