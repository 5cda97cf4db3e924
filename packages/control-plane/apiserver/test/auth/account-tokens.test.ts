/**
 * Tests service account tokens: how the TokenRequest API issues them, how the API server verifies them, and when they
 * become invalid.
 */
import { createPublicKey, generateKeyPairSync } from 'node:crypto';
import { until } from '@flotilla/base/test/support/until';
import { SignJWT, createLocalJWKSet, decodeJwt, jwtVerify } from 'jose';
import t from 'tap';
import { readSigningKey } from '@flotilla/base/token-signing';
import { restClient, startCluster } from '../support/cluster.ts';
import { createKubectl, hasKubectl } from '../support/kubectl.ts';
import { configMaps, pod, pods } from '../support/objects.ts';

const newKey = (): string =>
  generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey.export({ type: 'pkcs8', format: 'pem' }).toString();
const issuer = 'https://issuer.example.com';
const signingKey = newKey();
const cluster = await startCluster({
  advertised: { address: '2001:db8::1', port: 6443 },
  serviceAccounts: { issuers: [issuer], keys: [signingKey], signingKey },
});
t.teardown(() => cluster.stop());
const { authority, server } = cluster;
const admin = cluster.client();
const bearer = restClient(server.address, authority.ca, undefined);
t.teardown(() => bearer.close());
const kubelet = cluster.client(await authority.client('system:node:n1', ['system:nodes']));

const accounts = '/api/v1/namespaces/default/serviceaccounts';
const nodes = '/api/v1/nodes';
const secrets = '/api/v1/namespaces/default/secrets';
const userInfo = '/apis/authentication.k8s.io/v1/selfsubjectreviews';

interface Issued {
  readonly spec: { readonly expirationSeconds: number };
  readonly status: { readonly token: string; readonly expirationTimestamp: string };
}

async function issued(account: string, spec: unknown = {}): Promise<Issued> {
  const { code, json, text } = await admin.create(`${accounts}/${account}/token`, { spec });
  if (code !== 201) throw new Error(text);
  return json as unknown as Issued;
}

/**
 * Authenticates with a token. Returns the SelfSubjectReview status, which holds the user info, or the HTTP status code
 * if the request fails.
 */
async function met(token: string): Promise<unknown> {
  const headers = { authorization: `Bearer ${token}` };
  const { code, json } = await bearer.send(userInfo, { method: 'POST', body: {}, headers });
  return code === 201 ? json.status : code;
}

/**
 * Polls until the API server rejects the token. Polling is needed because a deletion takes a moment to reach the
 * server's caches.
 */
async function untilRefused(token: string): Promise<void> {
  await until(() => met(token), { equals: 401 });
}

async function reviewed(spec: unknown): Promise<unknown> {
  return (await admin.create('/apis/authentication.k8s.io/v1/tokenreviews', { spec })).json.status;
}

async function made(path: string, object: unknown): Promise<string> {
  const { code, json, text } = await admin.create(path, object);
  if (code !== 201) throw new Error(text);
  return json.metadata.uid;
}

const accountUid = await made(accounts, { metadata: { name: 'robot' } });
await made(nodes, { metadata: { name: 'n1' } });
await made(nodes, { metadata: { name: 'n2' } });

t.test('a service account token identifies its ServiceAccount and is valid for one hour by default', async (t) => {
  const { spec, status } = await issued('robot');
  t.equal(spec.expirationSeconds, 3_600);
  const claims = decodeJwt(status.token);
  t.match(claims, {
    iss: issuer,
    aud: [issuer],
    sub: 'system:serviceaccount:default:robot',
    'kubernetes.io': { namespace: 'default', serviceaccount: { name: 'robot', uid: accountUid } },
  });
  t.equal((claims.exp ?? 0) - (claims.iat ?? 0), 3_600);
  t.match(await met(status.token), {
    userInfo: {
      username: 'system:serviceaccount:default:robot',
      uid: accountUid,
      groups: ['system:serviceaccounts', 'system:serviceaccounts:default', 'system:authenticated'],
      extra: { 'authentication.kubernetes.io/credential-id': [`JTI=${claims.jti}`] },
    },
  });
});

t.test(
  "a third party can verify a service account token with the API server's OpenID configuration and published keys",
  async (t) => {
    const { status } = await issued('robot', { audiences: ['vault'] });
    const headers = { authorization: `Bearer ${(await issued('robot')).status.token}` };
    const documentAt = async (path: string): Promise<Record<string, unknown>> => {
      const { code, bytes } = await bearer.send(path, { headers });
      t.equal(code, 200, path);
      return JSON.parse(bytes.toString()) as Record<string, unknown>;
    };
    const configuration = await documentAt('/.well-known/openid-configuration');
    t.match(configuration, { issuer, id_token_signing_alg_values_supported: ['ES256'] });
    t.equal(configuration['jwks_uri'], 'https://[2001:db8::1]:6443/openid/v1/jwks');
    const keys = await documentAt('/openid/v1/jwks');
    const { payload } = await jwtVerify(status.token, createLocalJWKSet(keys as never), { issuer, audience: 'vault' });
    t.equal(payload.sub, 'system:serviceaccount:default:robot');
    t.notMatch(JSON.stringify(keys), '"d":', 'without the private part');
  },
);

t.test(
  'a service account token for another audience is rejected, except by a TokenReview that names that audience',
  async (t) => {
    const { token } = (await issued('robot', { audiences: ['vault'] })).status;
    t.equal(await met(token), 401);
    t.match(await reviewed({ token }), {
      error: `[invalid bearer token, token audiences ["vault"] is invalid for the target audiences ["${issuer}"]]`,
    });
    t.match(await reviewed({ token, audiences: ['vault', 'other'] }), { authenticated: true, audiences: ['vault'] });
  },
);

t.test('an invalid TokenRequest is rejected with the same status code and message as in Kubernetes', async (t) => {
  const bind = (kind: string, name: string, uid?: string) => ({
    boundObjectRef: { apiVersion: 'v1', kind, name, uid },
  });
  await made(accounts, { metadata: { name: 'other' } });
  await made(pods, pod('of-other', { serviceAccountName: 'other' }));
  const cases: readonly [string, unknown, number, string | RegExp][] = [
    ['ghost', {}, 404, 'serviceaccounts "ghost" not found'],
    ['robot', { spec: { expirationSeconds: 599 } }, 422, /may not specify a duration less than 10 minutes/],
    ['robot', { spec: { expirationSeconds: 2 ** 33 } }, 422, /may not specify a duration larger than 2\^32 seconds/],
    ['robot', { metadata: { name: 'x' } }, 422, /must match the service account name if specified/],
    ['robot', { metadata: { uid: 'x' } }, 409, /does not match the UID of the service account/],
    ['robot', { spec: bind('Pod', 'ghost') }, 404, 'pods "ghost" not found'],
    ['robot', { spec: bind('ConfigMap', 'x') }, 400, 'cannot bind token to object of type /v1, Kind=ConfigMap'],
    ['robot', { spec: bind('Node', 'n1', 'x') }, 409, /does not match the UID in record/],
    ['robot', { spec: bind('Pod', 'of-other') }, 400, /to pod running with different serviceaccount name/],
  ];
  for (const [account, body, code, message] of cases) {
    const answer = await admin.create(`${accounts}/${account}/token`, body);
    t.match({ code: answer.code, json: answer.json }, { code, json: { message } }, JSON.stringify(body));
  }
});

t.test('a service account token becomes invalid when its bound object or its ServiceAccount is deleted', async (t) => {
  const bound = async (path: string, object: unknown, kind: string): Promise<string> => {
    const uid = await made(path, object);
    const reference = { apiVersion: 'v1', kind, name: 'bound', uid };
    return (await issued('robot', { boundObjectRef: reference })).status.token;
  };
  const cases = [
    [pods, pod('bound', { serviceAccountName: 'robot' }), 'Pod'],
    [secrets, { metadata: { name: 'bound' } }, 'Secret'],
    [nodes, { metadata: { name: 'bound' } }, 'Node'],
  ] as const;
  for (const [path, object, kind] of cases) {
    const token = await bound(path, object, kind);
    t.type(await met(token), 'object', kind);
    await admin.remove(`${path}/bound`, { gracePeriodSeconds: 0 });
    await untilRefused(token);
    await made(path, object);
    t.equal(await met(token), 401, `another ${kind} of the name`);
  }
  await made(accounts, { metadata: { name: 'brief' } });
  const { token } = (await issued('brief')).status;
  t.type(await met(token), 'object');
  await admin.remove(`${accounts}/brief`);
  await made(accounts, { metadata: { name: 'brief' } });
  await untilRefused(token);
  t.match(await reviewed({ token }), { error: /service account UID \(.*\) does not match claim/ });
});

t.test(
  'a pod-bound token names the pod and its node, and the special expirationSeconds value 3607 extends its validity to a year',
  async (t) => {
    const uid = await made(pods, pod('worker', { serviceAccountName: 'robot', nodeName: 'n1' }));
    const boundObjectRef = { apiVersion: 'v1', kind: 'Pod', name: 'worker', uid };
    const { spec, status } = await issued('robot', { boundObjectRef, expirationSeconds: 3_607 });
    t.equal(spec.expirationSeconds, 3_607);
    const claims = decodeJwt(status.token);
    t.equal((claims.exp ?? 0) - (claims.iat ?? 0), 365 * 24 * 3_600);
    t.match(claims, { 'kubernetes.io': { pod: { name: 'worker', uid }, node: { name: 'n1' }, warnafter: Number } });
    t.match(await met(status.token), {
      userInfo: {
        extra: {
          'authentication.kubernetes.io/pod-name': ['worker'],
          'authentication.kubernetes.io/node-name': ['n1'],
        },
      },
    });
  },
);

t.test(
  'a kubelet can request tokens only for pods on its node, and only for audiences in their projected volumes',
  async (t) => {
    const source = (audience: string) => ({ serviceAccountToken: { audience, path: audience || 'token' } });
    const volumes = [{ name: 'tokens', projected: { sources: [source(''), source('vault')] } }];
    const uids = {
      here: await made(pods, pod('here', { serviceAccountName: 'robot', nodeName: 'n1', volumes })),
      there: await made(pods, pod('there', { serviceAccountName: 'robot', nodeName: 'n2', volumes })),
    };
    const ask = (name: keyof typeof uids, more: object = {}) => {
      const boundObjectRef = { apiVersion: 'v1', kind: 'Pod', name, uid: uids[name] };
      return kubelet.create(`${accounts}/robot/token`, { spec: { boundObjectRef, ...more } });
    };
    t.equal((await ask('here')).code, 201);
    t.equal((await ask('here', { audiences: ['vault'] })).code, 201);
    const refusals = [
      [await ask('here', { audiences: ['bank'] }), /audience "bank" not found in pod spec volume/],
      [await ask('here', { audiences: ['vault', ''] }), /node may only request 0 or 1 audiences/],
      [await ask('here', { boundObjectRef: undefined }), /node requested token not bound to a pod/],
      [await ask('there'), /node requested token bound to a pod scheduled on a different node/],
    ] as const;
    for (const [{ code, json }, message] of refusals) t.match({ code, json }, { code: 403, json: { message } });
  },
);

t.test('a ClusterRole can allow a kubelet to request a token for an audience that the pod does not list', async (t) => {
  const apiGroup = 'rbac.authorization.k8s.io';
  const metadata = { name: 'registry-tokens' };
  const verbs = ['request-serviceaccounts-token-audience'];
  const rules = [{ verbs, apiGroups: [''], resources: ['registry'], resourceNames: ['robot'] }];
  await made(`/apis/${apiGroup}/v1/clusterroles`, { metadata, rules });
  await made(`/apis/${apiGroup}/v1/clusterrolebindings`, {
    metadata,
    roleRef: { apiGroup, kind: 'ClusterRole', ...metadata },
    subjects: [{ apiGroup, kind: 'Group', name: 'system:nodes' }],
  });
  const uid = await made(pods, pod('pulling', { serviceAccountName: 'robot', nodeName: 'n1' }));
  const boundObjectRef = { apiVersion: 'v1', kind: 'Pod', name: 'pulling', uid };
  for (const [audience, code] of Object.entries({ registry: 201, bank: 403 })) {
    const spec = { boundObjectRef, audiences: [audience] };
    t.has(await kubelet.create(`${accounts}/robot/token`, { spec }), { code });
  }
});

t.test(
  'the API server rejects service account tokens that are forged, expired, not yet valid or from another issuer',
  async (t) => {
    const { token } = (await issued('robot')).status;
    const [head = '', body = '', signature = ''] = token.split('.');
    const encoded = (value: unknown): string => Buffer.from(JSON.stringify(value)).toString('base64url');
    const claims = decodeJwt(token);
    const publicPem = createPublicKey(signingKey).export({ type: 'spki', format: 'pem' }).toString();
    const forged = {
      'of another key': await readSigningKey(newKey()).sign(claims),
      'signed with the public key as a password': await new SignJWT(claims)
        .setProtectedHeader({ alg: 'HS256' })
        .sign(Buffer.from(publicPem)),
      'without a signature': `${encoded({ alg: 'none' })}.${body}.`,
      'changed afterwards': `${head}.${encoded({ ...claims, sub: 'system:serviceaccount:kube-system:x' })}.${signature}`,
      'over since long': await readSigningKey(signingKey).sign({ ...claims, exp: 1_000 }),
      'not good yet': await readSigningKey(signingKey).sign({ ...claims, nbf: (claims.exp ?? 0) + 1_000 }),
      'of another issuer': await readSigningKey(signingKey).sign({ ...claims, iss: 'https://other.example.com' }),
    };
    for (const [what, bad] of Object.entries(forged)) t.equal(await met(bad), 401, what);
  },
);

t.test('a legacy service account token is valid only while its Secret contains it', async (t) => {
  const claims = {
    iss: 'kubernetes/serviceaccount',
    sub: 'system:serviceaccount:default:robot',
    'kubernetes.io/serviceaccount/namespace': 'default',
    'kubernetes.io/serviceaccount/secret.name': 'lasting',
    'kubernetes.io/serviceaccount/service-account.name': 'robot',
    'kubernetes.io/serviceaccount/service-account.uid': accountUid,
  };
  const token = await readSigningKey(signingKey).sign(claims);
  t.equal(await met(token), 401, 'no Secret');
  const annotations = { 'kubernetes.io/service-account.name': 'robot' };
  const secret = { metadata: { name: 'lasting', annotations }, type: 'kubernetes.io/service-account-token' };
  await made(secrets, { ...secret, stringData: { token } });
  t.match(await met(token), { userInfo: { username: 'system:serviceaccount:default:robot' } });
  await admin.patch(`${secrets}/lasting`, { stringData: { token: 'another' } });
  await untilRefused(token);
});

t.test('an API server without service account keys serves neither TokenRequests nor the JWKS endpoint', async (t) => {
  const bare = await cluster.another({ serviceAccounts: undefined });
  const client = cluster.client(cluster.admin, bare);
  t.equal((await client.create(`${accounts}/robot/token`, {})).code, 405);
  t.equal((await client.get('/openid/v1/jwks')).code, 404);
  t.equal((await client.get(configMaps)).code, 200);
});

t.test(
  'kubectl create token returns a token that authenticates as the ServiceAccount',
  { skip: !hasKubectl && 'no kubectl' },
  async (t) => {
    const kubectl = await createKubectl(server.address, authority.ca, cluster.admin);
    t.teardown(() => kubectl.remove());
    await admin.create(accounts, { metadata: { name: 'typed' } });
    const { stdout } = await kubectl.run(['create', 'token', 'typed', '--duration=20m']);
    t.has(await met(stdout.trim()), { userInfo: { username: 'system:serviceaccount:default:typed' } });
  },
);
