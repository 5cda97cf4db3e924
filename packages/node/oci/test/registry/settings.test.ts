/**
 * Tests the settings that determine how a registry is contacted: mirrors, proxies, credentials and authentication
 * challenges.
 */
import { chmodSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { createDirectory, describeFailure, override } from '@flotilla/base/test/support/bench';
import {
  credentialsFor,
  parseDockerConfig,
  parseImageName,
  readDockerLogin,
  readRegistrySettings,
} from '@flotilla/oci';
import { basicAuthorization, parseChallenges, readBearerToken, tokenRequest } from '../../dist/registry/access.js';
import { proxyFor, proxyHeaders } from '@flotilla/base/http-proxy';

function writeSettings(t: Test, settings: unknown): string {
  const files = {
    'registries.yaml': typeof settings === 'string' ? settings : JSON.stringify(settings),
    ca: 'CA',
    cert: 'CERT',
    key: 'KEY',
  };
  return join(createDirectory(t, files), 'registries.yaml');
}

const forAdmin = { isForTenant: false };
const own = (base: string) => ({ base, mirrorOf: undefined });

t.test(
  'by default, a registry is contacted over HTTPS, and a registry on a loopback address also over plain HTTP',
  async (t) => {
    const { endpointsOf, allowsLoopback, tlsOf, credentialsOf } = readRegistrySettings(writeSettings(t, ''));
    t.strictSame(endpointsOf('docker.io'), [own('https://registry-1.docker.io/v2')]);
    for (const host of ['localhost', 'localhost:5000', '127.10.20.30:1', '[::1]:5000'])
      t.strictSame(endpointsOf(host), [own(`https://${host}/v2`), { ...own(`http://${host}/v2`), isPlain: true }]);
    for (const host of ['127.0.0.1.example.com', 'x127.0.0.1', 'localhost.example.com', 'a.localhost'])
      t.strictSame([endpointsOf(host), allowsLoopback(host)], [[own(`https://${host}/v2`)], false]);
    t.strictSame(['localhost', '127.0.0.1:5000', '[::1]', '127.0.0.2'].map(allowsLoopback), [true, true, true, false]);
    t.strictSame([tlsOf('a'), credentialsOf('a', forAdmin)], [{}, undefined]);
    const allows = (allowsLocalhost: boolean) =>
      readRegistrySettings(undefined, { allowsLocalhost }).allowsLoopback('localhost');
    t.strictSame([allows(true), allows(false)], [true, false]);
  },
);

t.test(
  'endpointsOf lists the mirrors first and appends the registry itself, unless the settings already list it',
  async (t) => {
    const auth = { username: 'u', password: 'p', auth: 'a', identity_token: 'i' };
    const settings = readRegistrySettings(
      writeSettings(t, {
        mirrors: {
          'a.io': { endpoint: ['https://m.io:5000', 'http://n.io/cache/v2/'] },
          'B.io:443': { endpoint: ['https://m.io:5000', 'http://b.io'] },
          '*': { endpoint: ['https://any.io'] },
        },
        configs: {
          'secure.io': { tls: { ca_file: 'ca', cert_file: 'cert', key_file: 'key', insecure_skip_verify: true } },
          'plain.io': { tls: {} },
          'login.io': { auth },
        },
      }),
    );
    const mirror = (base: string, mirrorOf: string) => ({ base, mirrorOf });
    t.strictSame(settings.endpointsOf('a.io'), [
      mirror('https://m.io:5000/v2', 'a.io'),
      mirror('http://n.io/cache/v2', 'a.io'),
      own('https://a.io/v2'),
    ]);
    t.strictSame(settings.endpointsOf('B.io:443'), [mirror('https://m.io:5000/v2', 'B.io:443'), own('http://b.io/v2')]);
    t.strictSame(settings.endpointsOf('c.io'), [mirror('https://any.io/v2', 'c.io'), own('https://c.io/v2')]);
    t.strictSame(['secure.io', 'plain.io'].map(settings.tlsOf), [
      { ca: 'CA', cert: 'CERT', key: 'KEY', rejectUnauthorized: false },
      {},
    ]);
    t.strictSame(settings.credentialsOf('login.io', forAdmin), auth);
    t.strictSame(['m.io:5000', 'plain.io', 'login.io', 'a.io'].map(settings.allowsLoopback), [true, true, true, false]);
  },
);

t.test(
  'readRegistrySettings reports each problem on a separate line, with the file and the path of the field',
  async (t) => {
    const example = 'such as https://mirror.example.com';
    const cases: readonly (readonly [unknown, readonly string[]])[] = [
      [[1], ['the config must be a mapping with mirrors, configs']],
      [
        { mirrors: [], configs: 1 },
        ['mirrors must be a mapping of registries, not Array', 'configs must be a mapping of registries, not 1'],
      ],
      [
        { mirrors: { a: { rewrite: 1, endpoint: ['ftp://http:1', 'http://[', ['http://a']] } } },
        [
          ...['"ftp://http:1"', '"http://["', 'Array'].map(
            (url, i) => `mirrors.a.endpoint[${i}] must be a URL ${example}, not ${url}`,
          ),
          'mirrors.a.rewrite must be a mapping of regular expressions to replacements, not 1',
        ],
      ],
      [
        { configs: { a: 1, b: { auth: 'x' } } },
        [
          'configs.a must be a mapping with auth, tls',
          'configs.b.auth must be a mapping with username, password, auth, identity_token',
        ],
      ],
      [
        {
          configs: {
            a: { auth: { password: [] }, tls: { insecure_skip_verify: 'yes', ca: 'x', key_file: '/absent' } },
          },
        },
        [
          'configs.a.auth.password must be a string',
          "configs.a.tls.key_file can't be read: ENOENT: no such file or directory, open '/absent'",
          'configs.a.tls.insecure_skip_verify must be true or false, not "yes"',
          'configs.a.tls.ca is not known here; known are ca_file, cert_file, key_file, insecure_skip_verify',
        ],
      ],
    ];
    for (const [settings, problems] of cases) {
      const path = writeSettings(t, settings);
      t.equal(
        await describeFailure(() => readRegistrySettings(path)),
        `INVALID_OPTIONS: ${problems.map((one) => `${path}:1: ${one}`).join('\n')}`,
      );
    }
    t.throws(() => readRegistrySettings('/absent'), {
      code: 'INVALID_OPTIONS',
      message: /^cannot read \/absent: ENOENT/,
    });
  },
);

t.test('proxyFor interprets HTTP_PROXY, HTTPS_PROXY and NO_PROXY by the same rules as Go', async (t) => {
  const choose = (url: string, env: NodeJS.ProcessEnv) => proxyFor(new URL(url), env)?.href;
  const env = { HTTPS_PROXY: 'https://upper', https_proxy: 'lower', HTTP_PROXY: '', http_proxy: 'plain:3128' };
  t.strictSame(
    [choose('https://a.io', env), choose('http://a.io', env), choose('http://a.io', {})],
    ['https://upper/', 'http://plain:3128/', undefined],
  );
  t.equal(choose('https://a.io', { HTTPS_PROXY: 'HTTP://Proxy:3128' }), 'http://proxy:3128/');
  for (const host of ['localhost', '127.0.0.9', '[::1]']) t.equal(choose(`https://${host}`, env), undefined);
  const cases: readonly (readonly [string, readonly string[], readonly string[]])[] = [
    [',x.io  A.io,', ['a.io', 'b.a.io:1'], ['ba.io', 'a.io.com', 'b.io.']],
    ['.a.io', ['b.a.io'], ['a.io']],
    ['*.a.io', ['b.a.io'], ['a.io']],
    ['a.io:80', ['a.io'], ['a.io:443']],
    ['10.0.1.0/24', ['10.0.1.0', '10.0.1.255'], ['10.0.0.255', '10.0.2.0', '[::a00:101]']],
    ['0.0.0.0/0', ['8.8.8.8'], ['a.io']],
    ['fd00::1,[fd00::2]:80', ['[fd00::1]', '[fd00::2]'], ['[fd00::3]']],
  ];
  for (const [no_proxy, direct, proxied] of cases)
    t.strictSame(
      [...direct, ...proxied].filter((host) => choose(`http://${host}`, { ...env, no_proxy }) === undefined),
      direct,
      no_proxy,
    );
  for (const HTTP_PROXY of ['socks5://http:1', 'http://['])
    t.equal(
      await describeFailure(() => choose('http://a.io', { HTTP_PROXY })),
      'INVALID_OPTIONS: HTTP_PROXY is not a URL such as http://proxy.example.com:3128',
    );
  t.strictSame(proxyHeaders(new URL('http://proxy')), {});
});

t.test(
  'Docker credential files are parsed with or without the "auths" wrapper, and their entries are matched to image names',
  async (t) => {
    const entries = {
      'http://a.io/v2': { auth: btoa('user:pass:word') },
      'b.io/team/': { username: 'name', password: 'word', auth: btoa('x:y') },
      'registry-1.docker.io': { identitytoken: 'refresh', auth: btoa('no colon') },
      'index.docker.io.evil/v1/x': { registrytoken: 'bearer', username: 5 },
      'empty.io': { password: 'only' },
      'null.io': null,
    };
    const expected = new Map([
      ['a.io', { username: 'user', password: 'pass:word' }],
      ['b.io/team', { username: 'name', password: 'word' }],
      ['docker.io', { username: '', password: '', identity_token: 'refresh' }],
      ['index.docker.io.evil/v1/x', { username: '', password: '', registry_token: 'bearer' }],
    ]);
    for (const document of [{ auths: entries }, entries])
      t.strictSame(parseDockerConfig(JSON.stringify(document)), expected);
    t.equal(parseDockerConfig('[]'), undefined);
    const patterns = ['a.io', 'a.*.com', 'a.io.com/team/app', 'a.io.com/team/other', 'b.io.com'];
    const found = credentialsFor(
      parseImageName('a.io.com/team/app'),
      patterns.map((username) => new Map([[username, { username }]])),
    );
    t.strictSame(found, [{ username: 'a.io.com/team/app' }, { username: 'a.*.com' }]);

    const home = createDirectory(t, { '.docker/config.json': JSON.stringify({ auths: entries }) });
    override(t, process.env, 'HOME', home);
    override(t, process.env, 'DOCKER_CONFIG', undefined);
    t.strictSame(await readDockerLogin('a.io'), { credentials: expected });
    override(t, process.env, 'DOCKER_CONFIG', home);
    t.strictSame(await readDockerLogin('a.io'), { credentials: new Map() });
  },
);

t.test(
  'tokenRequest turns a WWW-Authenticate challenge into a token request that uses a password or a refresh token',
  async (t) => {
    const header =
      'stray=1, Basic  realm = "a, b", BEARER Realm="https://auth.io/t?a=1",service=reg.io, scope="one two"';
    t.strictSame(
      parseChallenges(header).map(({ scheme, parameters }) => [scheme, Object.fromEntries(parameters)]),
      [
        ['basic', { realm: 'a, b' }],
        ['bearer', { realm: 'https://auth.io/t?a=1', service: 'reg.io', scope: 'one two' }],
      ],
    );
    const ask = (text: string, auth?: object) =>
      parseChallenges(text)
        .map((one) => tokenRequest(one, { scope: 'one', auth }))
        .at(-1);
    t.strictSame(ask(header, { username: 'u', password: 'p' }), {
      url: 'https://auth.io/t?a=1&service=reg.io&scope=one&scope=two',
      method: 'GET',
      headers: { authorization: `Basic ${btoa('u:p')}` },
    });
    t.strictSame(ask('Bearer realm="https://auth.io/"'), {
      url: 'https://auth.io/?scope=one',
      method: 'GET',
      headers: {},
    });
    t.strictSame(ask(header, { identity_token: 'r' }), {
      url: 'https://auth.io/t?a=1',
      method: 'POST',
      headers: { 'content-type': 'application/x-www-form-urlencoded' },
      body: 'grant_type=refresh_token&refresh_token=r&client_id=flotilla&service=reg.io&scope=one+two',
    });
    t.strictSame([ask('Bearer realm=text'), ask('Bearer service=a')], [undefined, undefined]);
    t.strictSame(
      [basicAuthorization({ auth: 'encoded' }), basicAuthorization({})],
      ['Basic encoded', `Basic ${btoa(':')}`],
    );
    t.strictSame(
      [{ token: 'a', expires_in: 300 }, { token: '', access_token: 'b' }, null, { token: 1 }].map(readBearerToken),
      [{ token: 'a', lifetimeMs: 300_000 }, { token: 'b', lifetimeMs: 60_000 }, undefined, undefined],
    );
  },
);

t.test("registries.yaml has k3s's rewrites, wildcards and short forms", async (t) => {
  const settings = readRegistrySettings(
    writeSettings(
      t,
      `mirrors:
  docker.io:
    endpoint: [m.io, localhost:5000]
    rewrite: { '^rancher/(?P<name>.*)': 'r/\${name}', '-': _, '(.*)': hub/$1 }
  quay.io:
configs:
  '*': { auth: { username: 007, password: 123456 }, tls: { insecure_skip_verify: yes } }
  registry-1.docker.io: { auth: { username: hub } }
---`,
    ),
  );
  const endpoints = settings.endpointsOf('docker.io');
  t.strictSame(
    endpoints.map(({ base, rewrite }) => [base, rewrite?.('a/b')]),
    [
      ['https://m.io/v2', 'hub/a/b'],
      ['http://localhost:5000/v2', 'hub/a/b'],
      ['https://registry-1.docker.io/v2', undefined],
    ],
  );
  t.strictSame(
    ['rancher/a-b', 'a-b-c'].map((name) => endpoints[0]?.rewrite?.(name)),
    ['r/a-b', 'a_b_c'],
  );
  t.strictSame(settings.tlsOf('any.io'), { rejectUnauthorized: false });
  t.hasStrict(settings.credentialsOf('any.io', forAdmin), { username: '007', password: '123456' });
  const userFor = (host: string) => settings.credentialsOf(host, { isForTenant: true })?.username;
  t.strictSame(['any.io', 'm.io', 'docker.io'].map(userFor), [undefined, '007', 'hub']);
});

t.test("the helpers of the user's Docker config are asked, and a broken one only explains a refusal", async (t) => {
  const answer = (user: string) => `#!/bin/sh\necho "{\\"Username\\": \\"${user}\\", \\"Secret\\": \\"$(cat)\\"}"`;
  const credHelpers = { 'a.io': 'token', 'b.io': 'empty', 'c.io': 'locked', 'd.io': 'absent' };
  const files = {
    'config.json': `\uFEFF${JSON.stringify({ credsStore: 'store', credHelpers, auths: { 'c.io': { username: 'c' } } })}`,
    'docker-credential-store': answer('me'),
    'docker-credential-token': answer('<token>'),
    'docker-credential-empty': '#!/bin/sh\necho credentials not found in native keychain; exit 1',
    'docker-credential-locked': '#!/bin/sh\necho the keychain is locked; exit 1',
  };
  const directory = createDirectory(t, files);
  for (const name of Object.keys(files)) chmodSync(join(directory, name), 0o755);
  override(t, process.env, 'DOCKER_CONFIG', directory);
  override(t, process.env, 'PATH', `${directory}:${process.env['PATH']}`);
  const ask = async (host: string) => {
    const { credentials, problem } = await readDockerLogin(host);
    return [credentials.get(host), problem];
  };
  t.strictSame(await ask('docker.io'), [{ username: 'me', password: 'https://index.docker.io/v1/' }, undefined]);
  t.strictSame(await ask('a.io'), [{ username: '', password: '', identity_token: 'a.io' }, undefined]);
  t.strictSame(await ask('b.io'), [undefined, undefined]);
  t.match(await ask('c.io'), [{ username: 'c' }, /docker-credential-locked failed: the keychain is locked$/]);
  t.match((await ask('d.io'))[1], /docker-credential-absent/);
  t.strictSame(parseDockerConfig(JSON.stringify({ credsStore: 'store', auths: { 'a.io': {} } })), new Map());
});
