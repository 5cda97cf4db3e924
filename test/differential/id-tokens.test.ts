/** Compares the verdicts of kube-apiserver and Flotilla on generated OIDC ID tokens, by sending both a TokenReview. */
import { spawn } from 'node:child_process';
import { type KeyObject, constants, generateKeyPairSync, sign } from 'node:crypto';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { apiServerOptionTable, apiServerOptions, startApiServer } from '@flotilla/apiserver';
import { createAuthority } from '@flotilla/apiserver/test/support/certificates';
import { restClient } from '@flotilla/apiserver/test/support/cluster';
import { startEtcd } from '@flotilla/apiserver/test/support/etcd';
import { parseOptions } from '@flotilla/base';
import { fullSizeOnly, sampled, seed, sized } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import { temporaryDirectory } from '@flotilla/oci/test/support/image-bench';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import t, { type Test } from 'tap';
import { kubernetesProgram, skipWithout } from '../support/programs.ts';
import { createDice } from './dice.ts';

type Fields = Record<string, unknown>;

const rsa = (modulusLength: number) => generateKeyPairSync('rsa', { modulusLength });
const ec = (namedCurve: string) => generateKeyPairSync('ec', { namedCurve });
const keys = {
  rsa: rsa(2048),
  short: rsa(1024),
  marked: rsa(1024),
  p256: ec('P-256'),
  p384: ec('P-384'),
  foreign: ec('P-256'),
};
const published = Object.entries(keys)
  .filter(([kid]) => kid !== 'foreign')
  .map(([kid, { publicKey }]) => ({
    ...publicKey.export({ format: 'jwk' }),
    kid,
    ...(kid === 'marked' && { use: 'enc', alg: 'RS384' }),
  }));

const encode = (value: object): string => Buffer.from(JSON.stringify(value)).toString('base64url');

function signToken(header: Fields, claims: Fields, key: KeyObject, algorithm = String(header['alg'])): string {
  const text = `${encode(header)}.${encode(claims)}`;
  const padding = algorithm.startsWith('PS') ? constants.RSA_PKCS1_PSS_PADDING : constants.RSA_PKCS1_PADDING;
  const signature = sign(`sha${algorithm.slice(2)}`, Buffer.from(text), { key, padding, dsaEncoding: 'ieee-p1363' });
  return `${text}.${signature.toString('base64url')}`;
}

const authority = await createAuthority();
const serving = await authority.server([
  { type: 'dns', value: 'localhost' },
  { type: 'ip', value: '127.0.0.1' },
]);
const admin = await authority.client('admin', ['system:masters']);
const now = Math.floor(Date.now() / 1_000);
const validClaims = (iss: string): Fields => ({
  iss,
  aud: 'cluster',
  exp: now + 86_400,
  sub: 'ann',
  email: 'ann@example.com',
  team: 'a',
  groups: ['dev'],
});
const validToken = (claims: Fields): string => signToken({ alg: 'RS256', kid: 'rsa' }, claims, keys.rsa.privateKey);

/** Serves an issuer at every path, its keys behind a redirect, and distributed claims. */
const provider = createServer(serving, ({ url = '', headers }, response) => {
  const [, path] = /^(.*)\/\.well-known\/openid-configuration$/u.exec(url) ?? [];
  if (path !== undefined) response.end(JSON.stringify({ issuer: origin + path, jwks_uri: `${origin}/moved` }));
  else if (url === '/moved') response.writeHead(302, { location: '/keys' }).end();
  else if (url === '/keys') response.end(JSON.stringify({ keys: published }));
  else if (headers.authorization !== 'Bearer secret') response.writeHead(401).end();
  else
    response.end(validToken({ ...validClaims(`${origin}/claims`), groups: url === '/groups' ? ['far'] : undefined }));
});
await once(provider.listen(0, '127.0.0.1'), 'listening');
t.teardown(() => provider.close().closeAllConnections());
const origin = `https://127.0.0.1:${(provider.address() as AddressInfo).port}`;

const odd = [undefined, null, '', 'a', 7, 1.5, true, false, 'true', [], ['a'], ['a', ''], [null], [7], {}];
const times = [now - 3_600, now + 3_600, now + 3_600.5, `${now + 3_600}`, `${now - 3_600}`, 0, -1, 1e15, ...odd];
const distributed = (source: unknown, names: unknown = { groups: 'far' }): Fields => ({
  groups: undefined,
  _claim_names: names,
  _claim_sources: source && { far: source },
});
const choices: Readonly<Record<string, readonly unknown[]>> = {
  aud: ['other', 'second', ['other', 'cluster'], ['cluster', null], ['cluster', 7], 'Cluster', ...odd],
  exp: times,
  nbf: [now + 30, ...times],
  iat: times,
  ...Object.fromEntries(
    ['sub', 'email', 'email_verified', 'groups', 'team', 'nonce', 'jti', 'azp', 'level'].map((name) => [name, odd]),
  ),
  Exp: [0, now + 3_600],
  AUD: ['other', 'cluster'],
};
const claimEdits: readonly Fields[] = [
  ...Object.entries(choices).flatMap(([name, values]) => values.map((value) => ({ [name]: value }))),
  { sub: 'system:admin' },
  { sub: 'system:anonymous' },
  { groups: ['system:unauthenticated'] },
  { groups: ['system:authenticated', 'dev', 'dev'] },
  ...['/groups', '/empty', ''].map((path) => distributed({ endpoint: path && origin + path, access_token: 'secret' })),
  distributed({ endpoint: `${origin}/groups`, access_token: 'wrong' }),
  distributed({ endpoint: `${origin}/groups` }, { other: 'far' }),
  distributed({ endpoint: `${origin}/groups` }, { groups: 'missing' }),
  distributed(undefined),
  distributed(undefined, {}),
  distributed(undefined, 7),
];

function* generateTokens(issuer: string): Generator<readonly [description: string, token: string]> {
  const claims = validClaims(issuer);
  const dice = createDice(seed);
  const mixes = Array.from({ length: sized({ small: 40, full: 2_000 }) }, () => ({
    ...dice.pick(claimEdits),
    ...dice.pick(claimEdits),
  }));
  const issuers = [`${issuer}/`, issuer.toUpperCase(), [issuer], undefined].map((iss) => ({ iss }));
  for (const edit of [...claimEdits, ...issuers, ...mixes])
    yield [
      JSON.stringify(edit, (_key, value: unknown) => (value === undefined ? '(absent)' : value)),
      validToken({ ...claims, ...edit }),
    ];
  for (const [name, { privateKey }] of Object.entries(keys)) {
    const algorithms =
      privateKey.asymmetricKeyType === 'rsa' ? ['RS256', 'RS384', 'RS512', 'PS256'] : ['ES256', 'ES384'];
    for (const alg of algorithms)
      for (const kid of [name, undefined, '', 'p256', 'unknown'])
        yield [`${alg} by ${name}, kid ${kid}`, signToken({ alg, kid }, claims, privateKey)];
  }
  const headers = [
    { alg: 'none' },
    { alg: 'HS256' },
    { alg: undefined },
    { kid: 7 },
    { kid: null },
    { typ: 'at+jwt' },
    { crit: ['exp'] },
    { crit: [] },
  ];
  for (const edit of headers)
    yield [
      `header ${JSON.stringify(edit)}`,
      signToken({ alg: 'RS256', kid: 'rsa', ...edit }, claims, keys.rsa.privateKey, 'RS256'),
    ];
  const token = validToken(claims);
  const forms = {
    padded: `${token}==`,
    unsigned: token.replace(/[^.]*$/u, ''),
    cut: token.slice(0, -8),
    longer: `${token}.a`,
  };
  yield* Object.entries(forms);
}

const prefixed = (claim: string, prefix: string) => ({ claim, prefix });
const authenticators = {
  subject: {
    claimValidationRules: [{ claim: 'team', requiredValue: 'a' }],
    claimMappings: { username: prefixed('sub', 'oidc:'), groups: prefixed('groups', 'oidc:'), uid: { claim: 'email' } },
  },
  bare: { claimMappings: { username: prefixed('sub', ''), groups: prefixed('groups', '') } },
  email: { claimMappings: { username: prefixed('email', '') } },
  expressions: {
    claimValidationRules: [{ expression: 'claims.?email_verified.orValue(true) == true' }],
    claimMappings: {
      username: { expression: 'claims.email' },
      groups: { expression: 'claims.groups' },
      uid: { expression: 'claims.sub' },
      extra: [
        { key: 'example.com/team', valueExpression: 'claims.team' },
        {
          key: 'example.com/level',
          valueExpression: "has(claims.level) && type(claims.level) == double ? 'double' : ''",
        },
      ],
    },
    userValidationRules: [{ expression: "!user.uid.startsWith('system:')" }],
  },
};

/** Starts both API servers with the same flags, and returns a function that asks both for their verdicts. */
async function startServers(t: Test, flagsIn: (write: (name: string, text: string) => string) => readonly string[]) {
  const directory = temporaryDirectory(t);
  const write = (name: string, text: string): string => (
    writeFileSync(join(directory, name), text),
    join(directory, name)
  );
  const [etcd, port, key] = [await startEtcd(), await reservePort(), write('server.key', serving.key)];
  const accountKey = write('sa.key', keys.rsa.privateKey.export({ type: 'pkcs8', format: 'pem' }).toString());
  const argv = [
    `--etcd-servers=${etcd.endpoint}`,
    '--bind-address=127.0.0.1',
    `--tls-cert-file=${write('server.crt', serving.cert)}`,
    `--tls-private-key-file=${key}`,
    `--client-ca-file=${write('ca.crt', authority.ca)}`,
    `--service-account-key-file=${accountKey}`,
    `--service-account-signing-key-file=${accountKey}`,
    '--service-account-issuer=https://kubernetes.default.svc',
    ...flagsIn(write),
  ];
  const own = [
    `--secure-port=${port}`,
    '--etcd-prefix=/real',
    '--advertise-address=192.0.2.1',
    '--endpoint-reconciler-type=none',
    '--watch-cache=false',
  ];
  const real = spawn(kubernetesProgram('kube-apiserver'), [...argv, ...own], {
    stdio: ['ignore', 'ignore', 'pipe'],
    env: { GOGC: '400' },
  });
  let output = '';
  real.stderr.on('data', (chunk) => (output = `${output}${String(chunk)}`.slice(-2_000)));
  const exited = once(real, 'exit');
  t.teardown(async () => {
    real.kill('SIGKILL');
    await exited;
    await etcd.stop();
  });
  const flags = parseOptions(apiServerOptionTable, { argv: [...argv, '--secure-port=0'], env: {} });
  const ours = await startApiServer(await apiServerOptions(flags));
  const clients = [`127.0.0.1:${port}`, ours.address].map((address) => restClient(address, authority.ca, admin));
  t.teardown(async () => {
    for (const client of clients) client.close();
    await ours.close();
  });
  const isUp = async () =>
    real.exitCode !== null || (await clients[0]?.get('/livez/ping').catch(() => undefined))?.code === 200;
  await until('kube-apiserver answers', isUp, { pauseMs: 300 });
  if (real.exitCode !== null) throw new Error(`kube-apiserver has exited: ${output}`);
  return (token: string) =>
    Promise.all(
      clients.map(async (client) => {
        const { text } = await client.create('/apis/authentication.k8s.io/v1/tokenreviews', { spec: { token } });
        const { authenticated = false, user } = (JSON.parse(text) as { status: Fields }).status;
        return authenticated === true ? user : 'rejected';
      }),
    );
}

async function compare(t: Test, review: Awaited<ReturnType<typeof startServers>>, issuer: string): Promise<void> {
  // kube-apiserver discovers an issuer in the background, and caches a rejection for a moment.
  let attempt = 0;
  const warmUp = { ...validClaims(issuer), ...distributed({ endpoint: `${origin}/groups`, access_token: 'secret' }) };
  const isReady = async () =>
    (
      await review(validToken({ ...warmUp, ...(issuer.endsWith('expressions') && { groups: [] }), attempt: attempt++ }))
    )[0] !== 'rejected';
  await until('kube-apiserver accepts a token', isReady, { pauseMs: 300 });
  const differences: string[] = [];
  const tokens = sampled([...generateTokens(issuer)], 3).values();
  const work = async (): Promise<void> => {
    for (const [description, token] of tokens) {
      const [real, ours] = await review(token);
      if (!isDeepStrictEqual(real, ours))
        differences.push(`${description}: ${JSON.stringify(real)}, but here ${JSON.stringify(ours)}`);
    }
  };
  await Promise.all(Array.from({ length: 8 }, work));
  t.strictSame(differences, [], issuer.slice(origin.length));
}

const skip = skipWithout('kubernetes');

t.test('an AuthenticationConfiguration gives the same verdicts as in kube-apiserver', { skip }, async (t) => {
  const jwt = Object.entries(authenticators).map(([name, rules]) => ({
    issuer: {
      url: `${origin}/${name}`,
      certificateAuthority: authority.ca,
      audiences: ['cluster', 'second'],
      audienceMatchPolicy: 'MatchAny',
    },
    ...rules,
  }));
  const configuration = JSON.stringify({
    apiVersion: 'apiserver.config.k8s.io/v1',
    kind: 'AuthenticationConfiguration',
    jwt,
  });
  const review = await startServers(t, (write) => [
    `--authentication-config=${write('authentication.json', configuration)}`,
  ]);
  for (const { issuer } of jwt) await compare(t, review, issuer.url);
});

t.test(
  'the --oidc flags give the same verdicts as in kube-apiserver',
  { skip: fullSizeOnly.skip || skip },
  async (t) => {
    const review = await startServers(t, (write) => [
      `--oidc-issuer-url=${origin}/flags`,
      `--oidc-ca-file=${write('provider.crt', authority.ca)}`,
      '--oidc-client-id=cluster',
      '--oidc-groups-claim=groups',
      '--oidc-required-claim=team=a',
    ]);
    await compare(t, review, `${origin}/flags`);
  },
);
