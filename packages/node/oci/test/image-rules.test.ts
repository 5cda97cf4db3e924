/** Tests the parsing of image names, the matching of registry credentials, and the validation of registry settings. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import {
  credentialsFor,
  formatImageName,
  parseDockerConfig,
  parseImageName,
  readRegistrySettings,
} from '@flotilla/oci';

t.test('parseImageName expands short image names and rejects invalid ones, as Docker does', (t) => {
  const digest = `sha256:${'a'.repeat(64)}`;
  const whole = {
    nginx: 'docker.io/library/nginx:latest',
    'bitnami/redis:7': 'docker.io/bitnami/redis:7',
    'index.docker.io/nginx': 'docker.io/library/nginx:latest',
    'localhost/app': 'localhost/app:latest',
    'registry:5000/a/b/c:v1.2': 'registry:5000/a/b/c:v1.2',
    [`quay.io/app:1@${digest}`]: `quay.io/app@${digest}`,
  };
  for (const [name, expected] of Object.entries(whole)) t.equal(formatImageName(parseImageName(name)), expected);
  for (const name of ['', 'Nginx', 'a//b', 'a:b:c', 'nginx@sha256:12', '../etc', 'a b', '-x', 'host.example/']) {
    t.throws(() => parseImageName(name), { code: 'IMAGE_NAME_INVALID' }, name);
  }
  t.end();
});

t.test('credentialsFor returns the credential with the longest matching key first', (t) => {
  const entry = (username: string) => ({ auth: Buffer.from(`${username}:secret`).toString('base64') });
  const auths = {
    'https://index.docker.io/v1/': entry('hub'),
    'registry.example.com': entry('all'),
    'registry.example.com/team': entry('team'),
    '*.example.com': entry('any'),
  };
  const found = parseDockerConfig(JSON.stringify({ auths }));
  const usersFor = (image: string) =>
    credentialsFor(parseImageName(image), [found ?? new Map()]).map((one) => one.username);
  t.same(usersFor('nginx'), ['hub']);
  t.same(usersFor('registry.example.com/team/app'), ['team', 'all', 'any']);
  t.same(usersFor('registry.example.com/teams/app'), ['all', 'any']);
  t.same(usersFor('example.com/app'), []);
  t.equal(parseDockerConfig('no JSON'), undefined);
  t.end();
});

t.test('readRegistrySettings reports all problems of a settings file in one error', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'flotilla-registries-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const file = join(directory, 'registries.yaml');
  const settings = {
    mirrors: { 'docker.io': { endpoint: ['ftp://mirror.example.com'], rewrite: { '(': 'x' } } },
    configs: { 'example.com': { auth: { user: 'x' }, tls: { ca_file: 'absent.crt' } } },
    other: 1,
  };
  writeFileSync(file, JSON.stringify(settings));
  const expected = ['other is not known', 'rewrite', 'mirror.example.com', 'auth.user is not known', 'absent.crt'];
  for (const part of expected) {
    t.throws(() => readRegistrySettings(file), { code: 'INVALID_OPTIONS', message: new RegExp(part) });
  }
  t.end();
});
