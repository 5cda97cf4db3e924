/**
 * Tests the authentication methods other than client certificates and service account tokens (bootstrap tokens, OIDC, a
 * front proxy and token webhooks), and authorization webhooks.
 */
import { writeFileSync } from 'node:fs';
import type { OutgoingHttpHeaders } from 'node:http';
import { join } from 'node:path';
import { apiServerOptionTable, apiServerOptions } from '@flotilla/apiserver';
import { errorMessageOf, parseOptions } from '@flotilla/base';
import { SignJWT, exportJWK, generateKeyPair } from 'jose';
import { X509Certificate } from 'node:crypto';
import t from 'tap';
import { type Identity, createAuthority } from '../support/certificates.ts';
import { type Response, restClient, startCluster } from '../support/cluster.ts';
import { grpcClient } from '../support/grpc.ts';
import { type AskedOutside, startJsonServer } from '../support/json-server.ts';
import { configMaps } from '../support/objects.ts';

const outside = await createAuthority('outside');
const identity = await outside.server([{ type: 'ip', value: '127.0.0.1' }]);
const others = await startJsonServer(identity);
t.teardown(() => others.close());
const own = await outside.client('api-server');
const kubeconfig = (path: string) =>
  JSON.stringify({
    clusters: [{ name: 'webhook', cluster: { server: others.url + path, 'certificate-authority': 'ca.crt' } }],
    users: [{ name: 'own', user: { 'client-certificate': 'own.crt', 'client-key': 'own.key' } }],
    contexts: [{ name: 'webhook', context: { cluster: 'webhook', user: 'own' } }],
    'current-context': 'webhook',
  });
const files = t.testdir({
  'ca.crt': outside.ca,
  'tls.crt': identity.cert,
  'tls.key': identity.key,
  'own.crt': own.cert,
  'own.key': own.key,
  'tokens.yaml': kubeconfig('/tokens'),
  'access.yaml': kubeconfig('/access'),
});
const optionsOf = (flags: readonly string[]) => {
  const argv = [
    ...flags,
    `--tls-cert-file=${join(files, 'tls.crt')}`,
    `--tls-private-key-file=${join(files, 'tls.key')}`,
  ];
  return apiServerOptions(parseOptions(apiServerOptionTable, { argv, env: {} }));
};
const access = await optionsOf([
  '--enable-bootstrap-token-auth',
  '--api-audiences=api',
  `--oidc-issuer-url=${others.url}`,
  '--oidc-client-id=cluster',
  `--oidc-ca-file=${join(files, 'ca.crt')}`,
  '--oidc-groups-claim=roles',
  '--oidc-groups-prefix=oidc:',
  '--oidc-signing-algs=ES256',
  '--oidc-required-claim=org=a,b',
  '--oidc-required-claim=site=x',
  `--requestheader-client-ca-file=${join(files, 'ca.crt')}`,
  '--requestheader-allowed-names=front',
  '--requestheader-username-headers=X-Remote-User',
  '--requestheader-uid-headers=X-Remote-Uid',
  '--requestheader-group-headers=X-Remote-Group',
  '--requestheader-extra-headers-prefix=X-Remote-Extra-',
  `--authentication-token-webhook-config-file=${join(files, 'tokens.yaml')}`,
  '--authentication-token-webhook-version=v1',
  '--authorization-mode=Node,RBAC,Webhook',
  `--authorization-webhook-config-file=${join(files, 'access.yaml')}`,
]);
const { bootstrapTokens, apiAudiences, oidc, frontProxy, tokenWebhook, authorizers } = access;
const tokenReview = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenReview' };
const accessReview = { apiVersion: 'authorization.k8s.io/v1beta1', kind: 'SubjectAccessReview' };
others.answer('/tokens', () => ({ ...tokenReview, status: {} }));
others.answer('/access', () => ({ ...accessReview, status: {} }));
const cluster = await startCluster({
  bootstrapTokens,
  apiAudiences,
  oidc,
  frontProxy,
  tokenWebhook,
  authorizers,
});
t.teardown(() => cluster.stop());
const admin = cluster.client();
const stranger = restClient(cluster.server.address, cluster.authority.ca, undefined);
t.teardown(() => stranger.close());

/** The JWT claims that a test overrides in an otherwise valid token. */
type Claims = Readonly<Record<string, unknown>>;

/**
 * Sends a SelfSubjectReview with the given headers. Returns the authenticated user's info, or the HTTP status code if
 * the request fails.
 */
async function whoami(headers: OutgoingHttpHeaders, client = stranger): Promise<unknown> {
  const path = '/apis/authentication.k8s.io/v1/selfsubjectreviews';
  const { code, json }: Response = await client.send(path, { method: 'POST', body: {}, headers });
  return code === 201 ? (json.status as unknown as { userInfo: unknown }).userInfo : code;
}

const bearer = (token: string) => whoami({ authorization: `Bearer ${token}` });

/** Sends a TokenReview for the token and returns the error message from its status. */
async function refusal(token: string): Promise<unknown> {
  const reviews = '/apis/authentication.k8s.io/v1/tokenreviews';
  return ((await admin.create(reviews, { spec: { token } })).json.status as unknown as { error: unknown }).error;
}

t.test(
  'a bootstrap token authenticates only while its Secret is well-formed, unexpired and enabled for authentication',
  async (t) => {
    const good = {
      'token-id': 'abcdef',
      'token-secret': '0123456789abcdef',
      'usage-bootstrap-authentication': 'true',
      expiration: '2999-01-01T00:00:00Z',
      'auth-extra-groups': 'system:bootstrappers:workers',
    };
    const secrets = '/api/v1/namespaces/kube-system/secrets';
    const secret = (stringData: Readonly<Record<string, string>>, type = 'bootstrap.kubernetes.io/token') => ({
      metadata: { name: 'bootstrap-token-abcdef' },
      type,
      stringData,
    });
    const ask = async (body: unknown): Promise<unknown> => {
      await admin.remove(`${secrets}/bootstrap-token-abcdef`);
      t.equal((await admin.create(secrets, body)).code, 201);
      return bearer('abcdef.0123456789abcdef');
    };
    const bad: Readonly<Record<string, unknown>> = {
      'it is over': secret({ ...good, expiration: '2020-01-01T00:00:00Z' }),
      'nobody can read its end': secret({ ...good, expiration: 'tomorrow' }),
      'it is for signing alone': secret({ ...good, 'usage-bootstrap-authentication': 'false' }),
      'a group is not for bootstrapping': secret({ ...good, 'auth-extra-groups': 'system:masters' }),
      'it has the ID of another': secret({ ...good, 'token-id': 'fedcba' }),
      'the Secret has another type': secret(good, 'Opaque'),
    };
    for (const [why, body] of Object.entries(bad)) t.equal(await ask(body), 401, why);
    t.same(await ask(secret(good)), {
      username: 'system:bootstrap:abcdef',
      groups: ['system:bootstrappers', 'system:bootstrappers:workers', 'system:authenticated'],
    });
    t.equal(await bearer('abcdef.0123456789abcdeX'), 401);
    t.equal(await bearer('abcdef.fedcba9876543210'), 401);
    const reviews = '/apis/authentication.k8s.io/v1/tokenreviews';
    const spec = { token: 'abcdef.0123456789abcdef' };
    t.match((await admin.create(reviews, { spec })).json.status, { authenticated: true, audiences: ['api'] });
    const elsewhere = await admin.create(reviews, { spec: { ...spec, audiences: ['vault'] } });
    t.notMatch(elsewhere.json.status, { authenticated: true }, 'the token is for this server alone');
  },
);

t.test('an OIDC ID token is verified and mapped to a user according to the --oidc flags', async (t) => {
  const keys = new Map<string, Awaited<ReturnType<typeof generateKeyPair>>>();
  const makeKey = async (kid: string): Promise<void> => {
    keys.set(kid, await generateKeyPair('ES256'));
  };
  others.answer('/keys', async () => {
    const known = [...keys].map(async ([kid, { publicKey }]) => ({ ...(await exportJWK(publicKey)), kid }));
    return { keys: await Promise.all(known) };
  });
  const claims = { iss: others.url, aud: 'cluster', sub: 'jane', org: 'a,b', site: 'x', roles: ['dev', 'ops'] };
  const sign = async (changes: Claims = {}, kid = 'first'): Promise<string> => {
    const pair = keys.get(kid) ?? (await generateKeyPair('ES256'));
    const payload = { ...claims, exp: Math.floor(Date.now() / 1_000) + 600, ...changes };
    return new SignJWT(payload).setProtectedHeader({ alg: 'ES256', kid }).sign(pair.privateKey);
  };
  await makeKey('first');
  const early = await sign();
  t.equal(await bearer(early), 401, 'the provider does not answer yet');
  others.answer('/.well-known/openid-configuration', () => ({ issuer: others.url, jwks_uri: `${others.url}/keys` }));
  const jane = { username: `${others.url}#jane`, groups: ['oidc:dev', 'oidc:ops', 'system:authenticated'] };
  t.same(await bearer(early), jane);
  t.match(await bearer(await sign({ roles: 'dev' })), { groups: ['oidc:dev', 'system:authenticated'] });

  keys.delete('first');
  await makeKey('second');
  t.same(await bearer(await sign({}, 'second')), jane, 'a new key is known with its first token');
  t.equal(await bearer(early), 401, 'the old key is forgotten');

  const bad: readonly (readonly [Claims, string])[] = [
    [{ aud: 'other' }, 'oidc: verify token: oidc: expected audience "cluster" got ["other"]'],
    [{ exp: 0 }, 'oidc: verify token: oidc: token is expired (Token Expiry: 1970-01-01 00:00:00 +0000 UTC)'],
    [{ sub: undefined }, 'oidc: parse username claims "sub": claim not present'],
    [{ org: 'a' }, 'oidc: required claim org value does not match. Got = a, want = a,b'],
    [{ site: undefined }, 'oidc: required claim site not present in ID token'],
    [{ roles: 7 }, 'oidc: parse groups claim "roles": json: cannot unmarshal number into Go value of type string'],
  ];
  for (const [changes, why] of bad) {
    t.equal(await refusal(await sign(changes, 'second')), `[invalid bearer token, ${why}]`);
  }
  t.match(await refusal(await sign({}, 'unknown')), 'failed to verify id token signature');
  const symmetric = new SignJWT(claims).setProtectedHeader({ alg: 'HS256' }).sign(Buffer.alloc(32));
  t.match(await refusal(await symmetric), 'unsupported algorithm, expected ["ES256"] got "HS256"');
  t.equal(await bearer(await sign({ iss: 'https://elsewhere' }, 'second')), 401);
});

t.test('only an allowed front proxy can set the user of a request with the X-Remote-User headers', async (t) => {
  const as = (identity: Identity) => cluster.client(identity);
  const proxy = as(await outside.client('front', ['system:masters']));
  const headers = {
    'x-remote-user': 'jane',
    'x-remote-uid': '7',
    'x-remote-group': ['cn=dev,dc=example', 'ops'],
    'x-remote-extra-example.com%2Fteam': 'a',
  };
  const jane = {
    username: 'jane',
    uid: '7',
    groups: ['cn=dev,dc=example', 'ops', 'system:authenticated'],
    extra: { 'example.com/team': ['a'] },
  };
  t.same(await whoami(headers, proxy), jane);
  t.equal(await whoami({}, proxy), 401, 'its own certificate is none of a client');
  const nobody = { 'x-remote-user': 'system:anonymous', 'x-remote-group': 'system:unauthenticated' };
  t.equal(await whoami(nobody, proxy), 403);
  t.equal(await whoami(headers, as(await outside.client('back'))), 401, 'its name is not allowed');
  const client = as(await cluster.authority.client('front'));
  const own = await whoami({}, client);
  t.has(own, { username: 'front', groups: ['system:authenticated'] });
  t.same(await whoami(headers, client), own);
  t.equal(await whoami(headers), 403, 'a stranger stays one');
  const grpc = grpcClient(cluster, await outside.client('front', ['system:masters']));
  await t.rejects(grpc.resources.List({ ref: { group: '', version: 'v1', resource: 'secrets' } }), /Unauthorized/);
  grpc.close();
});

t.test('the token authentication webhook identifies the user of a token, and its response is cached', async (t) => {
  const asked: AskedOutside[] = [];
  others.answer('/tokens', (question) => {
    asked.push(question);
    const { token } = (question.body as { spec: { token: string } }).spec;
    const user = { username: 'kate', uid: '8', groups: ['web'], extra: { team: ['a'] } };
    if (token === 'elsewhere') return { ...tokenReview, status: { authenticated: true, user, audiences: ['vault'] } };
    if (token === 'good') return { ...tokenReview, status: { authenticated: true, user } };
    return { ...tokenReview, status: { error: 'no such session' } };
  });
  const kate = { username: 'kate', uid: '8', groups: ['web', 'system:authenticated'], extra: { team: ['a'] } };
  t.same(await bearer('good'), kate);
  t.same(await bearer('good'), kate);
  t.equal(asked.length, 1, 'the second time nobody is asked');
  t.match(asked[0], { client: 'api-server', body: { ...tokenReview, spec: { token: 'good', audiences: ['api'] } } });
  t.equal(await bearer('elsewhere'), 401, 'a token for another server');
  t.equal(await refusal('bad'), '[invalid bearer token, no such session]');
  others.answer('/tokens', () => ({ ...accessReview, status: { authenticated: true } }));
  t.match(await refusal('other'), 'the webhook responded with authorization.k8s.io/v1beta1');
});

t.test('the authorization webhook decides requests that RBAC does not allow, and its response is cached', async (t) => {
  const asked: unknown[] = [];
  others.answer('/access', ({ body }) => {
    const { spec } = body as { spec: { user: string } };
    asked.push(spec);
    const answers: Readonly<Record<string, unknown>> = {
      friend: { allowed: true },
      foe: { allowed: false, denied: true, reason: 'never' },
      both: { allowed: true, denied: true },
    };
    return { ...accessReview, status: answers[spec.user] ?? { reason: 'who is that?' } };
  });
  const path = `${configMaps}?labelSelector=app%3Dweb&fieldSelector=metadata.name%3Da`;
  const list = async (name: string) => cluster.client(await cluster.authority.client(name, ['team'])).get(path);
  const friend = await cluster.authority.client('friend', ['team']);
  t.equal((await cluster.client(friend).get(path)).code, 200);
  t.equal((await cluster.client(friend).get(path)).code, 200);
  const hash = new X509Certificate(friend.cert).fingerprint256.replaceAll(':', '').toLowerCase();
  const selected = (key: string, value: string) => ({ requirements: [{ key, operator: 'In', values: [value] }] });
  t.same(asked, [
    {
      resourceAttributes: {
        namespace: 'default',
        verb: 'list',
        version: 'v1',
        resource: 'configmaps',
        name: 'a',
        fieldSelector: selected('metadata.name', 'a'),
        labelSelector: selected('app', 'web'),
      },
      user: 'friend',
      group: ['team', 'system:authenticated'],
      extra: { 'authentication.kubernetes.io/credential-id': [`X509SHA256=${hash}`] },
    },
  ]);
  const foe = await list('foe');
  t.match(foe.json, { code: 403, message: /in the namespace "default": never$/ });
  t.match((await list('somebody')).json, { code: 403, message: /: who is that\?$/ });
  t.match((await list('both')).json, { code: 500, message: /returned both allow and deny response$/ });
  others.answer('/access', () => ({}));
  t.match((await list('late')).json, { code: 500, message: /the webhook responded with/ });
  t.equal((await admin.get(path)).code, 200, 'the way back in is open');
});

t.test(
  'an AuthorizationConfiguration file defines several webhooks, each called only when its matchConditions hold',
  async (t) => {
    const webhook = (failurePolicy: string, expression: string) => ({
      timeout: '3s',
      unauthorizedTTL: '0s',
      subjectAccessReviewVersion: 'v1',
      failurePolicy,
      connectionInfo: { type: 'KubeConfigFile', kubeConfigFile: 'access.yaml' },
      matchConditions: [
        { expression: "has(request.resourceAttributes) && request.resourceAttributes.group == ''" },
        { expression },
      ],
    });
    const type = { apiVersion: 'apiserver.config.k8s.io/v1', kind: 'AuthorizationConfiguration' };
    const strict = webhook('Deny', "request.user.startsWith('strict')");
    const authorizersOf = async (list: readonly object[]) => {
      const file = join(files, 'authorizers.yaml');
      writeFileSync(file, JSON.stringify({ ...type, authorizers: list }));
      return (await optionsOf([`--authorization-config=${file}`])).authorizers;
    };
    const server = await cluster.another({
      authorizers: await authorizersOf([
        { type: 'Webhook', name: 'strict', webhook: strict },
        { type: 'RBAC', name: 'rbac' },
        { type: 'Webhook', name: 'lax', webhook: webhook('NoOpinion', "'team' in request.groups") },
      ]),
    });
    const asked: string[] = [];
    const review = { ...accessReview, apiVersion: 'authorization.k8s.io/v1' };
    others.answer('/access', ({ body }) => {
      const { user } = (body as { readonly spec: { readonly user: string } }).spec;
      asked.push(user);
      return user.endsWith('broken') ? {} : { ...review, status: { allowed: true } };
    });
    const codeFor = async (name: string, groups: readonly string[], path: string): Promise<number> =>
      (await cluster.client(await cluster.authority.client(name, groups), server).get(path)).code;
    t.equal(await codeFor('strict', [], configMaps), 200);
    t.equal(await codeFor('member', ['team'], configMaps), 200);
    t.equal(await codeFor('stranger', [], configMaps), 403);
    t.equal(await codeFor('strict', [], '/apis/apps/v1/namespaces/default/deployments'), 403);
    t.same(asked, ['strict', 'member']);
    t.equal(await codeFor('strict-and-broken', [], '/version'), 200, 'this has nothing to do with the webhook');
    t.equal(await codeFor('strict-and-broken', [], configMaps), 500);
    const wrong = authorizersOf([{ type: 'Webhook', name: 'x', webhook: webhook('Deny', 'request.nothing') }]);
    t.match(
      await wrong.catch(errorMessageOf),
      /authorizers\[0\].webhook.matchConditions\[1\].expression compilation failed/,
    );
  },
);

t.test(
  'an AuthenticationConfiguration file defines JWT providers whose CEL expressions validate claims and map them to a user',
  async (t) => {
    const { publicKey, privateKey } = await generateKeyPair('ES256');
    others.answer('/.well-known/openid-configuration', () => ({ issuer: others.url, jwks_uri: `${others.url}/keys` }));
    others.answer('/keys', async () => ({ keys: [await exportJWK(publicKey)] }));
    const nowSeconds = Math.floor(Date.now() / 1_000);
    const usual = {
      iss: others.url,
      aud: 'cluster',
      sub: 'jane',
      org: 'a,b',
      site: 'x',
      iat: nowSeconds,
      exp: nowSeconds + 600,
    };
    const file = join(files, 'authentication.yaml');
    const optionsWith = (configuration: object) => {
      const type = { apiVersion: 'apiserver.config.k8s.io/v1', kind: 'AuthenticationConfiguration' };
      writeFileSync(file, JSON.stringify({ ...type, ...configuration }));
      return optionsOf([`--authentication-config=${file}`]);
    };
    const issuer = { url: others.url, certificateAuthority: outside.ca, audiences: ['cluster', 'other'] };
    const claimMappings = {
      username: { expression: "'people:' + claims.sub" },
      groups: { expression: 'claims.roles.split(",")' },
      uid: { claim: 'employee' },
      extra: [{ key: 'example.com/site', valueExpression: 'claims.site' }],
    };
    const provider = {
      issuer,
      claimMappings,
      claimValidationRules: [
        { claim: 'org', requiredValue: 'a,b' },
        { expression: 'claims.exp - claims.iat <= 86400', message: 'tokens live for a day at most' },
      ],
      userValidationRules: [
        { expression: "!user.groups.exists(g, g.startsWith('system:'))", message: 'no system groups' },
      ],
    };
    const anonymous = { enabled: true, conditions: [{ path: '/livez' }] };
    const { oidc: providers, anonymousAuth, anonymousPaths } = await optionsWith({ jwt: [provider], anonymous });
    const server = await cluster.another({ oidc: providers, anonymousAuth: anonymousAuth === true, anonymousPaths });
    const client = restClient(server.address, cluster.authority.ca, undefined);
    const who = async (claims: object): Promise<unknown> => {
      const payload = { ...usual, roles: 'dev,ops', employee: '7', ...claims };
      const token = await new SignJWT(payload).setProtectedHeader({ alg: 'ES256' }).sign(privateKey);
      const headers = { authorization: `Bearer ${token}` };
      const path = '/apis/authentication.k8s.io/v1/selfsubjectreviews';
      const { code, json } = await client.send(path, { method: 'POST', body: {}, headers });
      return code === 201 ? (json.status as unknown as { readonly userInfo: unknown }).userInfo : code;
    };
    t.same(await who({ aud: 'other' }), {
      username: 'people:jane',
      uid: '7',
      groups: ['dev', 'ops', 'system:authenticated'],
      extra: { 'example.com/site': ['x'] },
    });
    for (const claims of [{ roles: 'system:masters' }, { org: 'c' }, { iat: 0 }, { employee: 7 }, { aud: 'third' }]) {
      t.equal(await who(claims), 401, JSON.stringify(claims));
    }
    t.equal((await client.get('/livez')).code, 200);
    t.equal((await client.get('/version')).code, 401, 'the file opens one path');
    client.close();
    const problemOf = (configuration: object) => optionsWith(configuration).catch(errorMessageOf);
    const mapped = (username: object) => problemOf({ jwt: [{ issuer, claimMappings: { username } }] });
    t.match(await mapped({ claim: 'sub' }), 'jwt[0].claimMappings.username.prefix: required when claim is set');
    t.match(await mapped({ expression: 'claims.email' }), 'claims.email_verified must be used');
    t.match(await mapped({ expression: 'claims.' }), /username.expression compilation failed/);
    t.match(await problemOf({ jwt: [provider, provider] }), 'duplicate issuer');
  },
);

t.test('the API server rejects invalid or inconsistent authentication and authorization flags', async (t) => {
  const cases: readonly (readonly [readonly string[], string])[] = [
    [['--requestheader-allowed-names=a,,b'], 'empty value in "requestheader-allowed-names"'],
    [['--authorization-mode=Webhook'], "authorization-mode Webhook's authorization config file not passed"],
    [
      ['--authorization-webhook-config-file=a'],
      'cannot specify --authorization-webhook-config-file without mode Webhook',
    ],
    [['--authentication-token-webhook-config-file=/nowhere'], 'kubeconfig /nowhere: '],
    [['--oidc-client-id=a'], 'oidc-issuer-url and oidc-client-id must be specified together'],
    [['--oidc-client-id=a', '--oidc-issuer-url=http://a'], 'URL scheme must be https'],
    [
      ['--oidc-client-id=a', '--oidc-issuer-url=https://a', '--oidc-signing-algs=HS256'],
      'unsupported signing alg: "HS256"',
    ],
  ];
  for (const [flags, problem] of cases) t.match(await optionsOf(flags).catch(errorMessageOf), problem);
});
