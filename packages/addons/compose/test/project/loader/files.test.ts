/**
 * These tests check how the loader finds and merges the files of a Compose project: override files, `extends`,
 * `include`, `.env` and profiles.
 */
import t from 'tap';
import { type Setup, load, loadingError, printConfig, printWeb, web, withFixedPaths } from '../../support/projects.ts';

const user = (name: string): string => web(`user: ${name}`);
const hostname = (name: string): string => web(`hostname: ${name}`);

await t.test('loadProject finds compose files by the same rules as Docker Compose', async (t) => {
  const two = { 'a.yaml': user('a'), 'b.yaml': web('user: b, hostname: b'), 'compose.yaml': user('default') };
  const both = { user: 'a', hostname: 'b' };
  const cases: readonly (readonly [string, Setup, object])[] = [
    ['compose.yaml comes first', { tree: { 'compose.yaml': user('a'), 'compose.yml': user('b') } }, { user: 'a' }],
    [
      'compose.yml comes second',
      { tree: { 'compose.yml': user('a'), 'docker-compose.yml': user('b') } },
      { user: 'a' },
    ],
    [
      'docker-compose.yml comes third',
      { tree: { 'docker-compose.yml': user('a'), 'docker-compose.yaml': user('b') } },
      { user: 'a' },
    ],
    ['a directory above is searched', { tree: { 'docker-compose.yaml': user('a') }, cwd: 'x/y' }, { user: 'a' }],
    ['an override is added', { tree: { 'compose.yaml': user('a'), 'compose.override.yaml': hostname('b') } }, both],
    [
      'an override may have the old name',
      { tree: { 'compose.yaml': user('a'), 'docker-compose.override.yml': hostname('b') } },
      both,
    ],
    ['-f names files in their order', { tree: two, flags: { files: ['b.yaml', 'a.yaml'] } }, both],
    [
      '-f leaves the override out',
      { tree: { ...two, 'compose.override.yaml': hostname('b') }, flags: { files: ['a.yaml'] } },
      { user: 'a' },
    ],
    [
      '-f wins over COMPOSE_FILE',
      { tree: two, flags: { files: ['a.yaml'] }, env: { COMPOSE_FILE: 'b.yaml' } },
      { user: 'a' },
    ],
    ['COMPOSE_FILE is a list', { tree: two, env: { COMPOSE_FILE: 'b.yaml:a.yaml' }, flags: { files: [] } }, both],
    [
      'COMPOSE_PATH_SEPARATOR splits it',
      { tree: two, env: { COMPOSE_FILE: 'b.yaml;a.yaml', COMPOSE_PATH_SEPARATOR: ';' } },
      both,
    ],
    ['.env may set COMPOSE_FILE', { tree: { ...two, '.env': 'COMPOSE_FILE=a.yaml' } }, { user: 'a' }],
    ['-f - reads the standard input', { tree: two, flags: { files: ['b.yaml', '-'], stdin: user('a') } }, both],
  ];
  for (const [title, setup, service] of cases) t.strictSame(printWeb(undefined, setup), service, title);
});

await t.test(
  "a Compose project's directory is the directory of its first file, unless --project-directory is given",
  async (t) => {
    const tree = { 'a/a.yaml': web(), 'b/b.yaml': web(), 'b/compose.yaml': web() };
    const cases: readonly (readonly [NonNullable<Setup['flags']>, string])[] = [
      [{ files: ['a/a.yaml', 'b/b.yaml'] }, '/home/shop/a'],
      [{ files: ['-', 'b/b.yaml'], stdin: web() }, '/home/shop/b'],
      [{ files: ['-'], stdin: web() }, '/home/shop'],
      [{ files: ['a/a.yaml'], directory: 'b' }, '/home/shop/b'],
      [{ directory: 'b' }, '/home/shop/b'],
    ];
    for (const [flags, directory] of cases)
      t.equal(withFixedPaths(load(undefined, { tree, flags }).project.directory), directory, JSON.stringify(flags));
  },
);

await t.test('loadProject names a missing or unreadable file in its error message', async (t) => {
  t.equal(loadingError(undefined), 'COMPOSE_NOT_FOUND no compose.yaml in /home/shop or above it: name a file with -f');
  t.equal(loadingError(web(), { flags: { files: ['no.yaml'] } }), 'no.yaml does not exist');
  t.equal(loadingError('', { flags: { files: ['compose.yaml', '-'] } }), 'compose.yaml, -: empty compose file');
  t.equal(loadingError(web(), { flags: { envFiles: ['no.env'] } }), 'no.env does not exist');
  for (const key of ['env_file', 'label_file'])
    t.equal(loadingError(web(`${key}: no`)), `compose.yaml:1: services.web.${key}: no does not exist`);
  t.match(loadingError(web('env_file: d'), { tree: { 'd/file': '' } }), /env_file: can't read d: EISDIR/);
});

await t.test('loadProject accepts a file of 4 MiB and rejects a larger one', async (t) => {
  const withSize = (bytes: number) => loadingError(web('env_file: e'), { tree: { e: '#'.repeat(bytes) } });
  t.equal(withSize(4 * 2 ** 20), 'accepted');
  t.equal(withSize(4 * 2 ** 20 + 1), 'compose.yaml:1: services.web.env_file: e is larger than 4 MiB');
});

await t.test(
  'loadProject takes variables from the shell first, and otherwise from .env or the files given with --env-file',
  async (t) => {
    const tree = { '.env': 'U=dotenv', one: 'U=one', two: 'U=two-$U' };
    const cases: readonly (readonly [string, Setup, string])[] = [
      ['.env is read', {}, 'dotenv'],
      ['the shell wins', { env: { U: 'shell' } }, 'shell'],
      ['a variable without a value does not hide .env', { env: { U: undefined } }, 'dotenv'],
      ["the project's .env is read from a directory below", { cwd: 'below' }, 'dotenv'],
      ['--env-file replaces .env, and the last one wins', { flags: { envFiles: ['one', 'two'] } }, 'two-one'],
      ['COMPOSE_ENV_FILES is a list', { env: { COMPOSE_ENV_FILES: 'one,two' }, flags: { envFiles: [] } }, 'two-one'],
      ['COMPOSE_DISABLE_ENV_FILE leaves .env out', { env: { COMPOSE_DISABLE_ENV_FILE: 'True' } }, 'unset'],
      ['COMPOSE_DISABLE_ENV_FILE=0 does not', { env: { COMPOSE_DISABLE_ENV_FILE: '0' } }, 'dotenv'],
      ['--env-file is read even then', { env: { COMPOSE_DISABLE_ENV_FILE: '1' }, flags: { envFiles: ['one'] } }, 'one'],
      ['a directory called .env is ignored', { tree: { '.env/bin': '' } }, 'unset'],
    ];
    for (const [title, setup, value] of cases)
      t.equal(printWeb(user('"${U:-unset}"'), { tree, ...setup })['user'], value, title);
  },
);

await t.test(
  "a Compose project's name comes from -p, COMPOSE_PROJECT_NAME, the last file that sets it, or the directory, in that order",
  async (t) => {
    const named = (name: string): string => `name: ${name}\n${web()}`;
    const override = (text: string): Setup => ({ tree: { 'compose.override.yaml': text } });
    const env = { COMPOSE_PROJECT_NAME: 'variable' };
    const cases: readonly (readonly [string, Setup, string])[] = [
      [named('file'), { env, flags: { name: 'a_flag-1' } }, 'a_flag-1'],
      [named('file'), { env }, 'variable'],
      [named('file'), override('name: override'), 'override'],
      [named('file'), override('name: ""'), 'file'],
      [named('file'), override(web()), 'file'],
      [named('_-My.App_$N'), { env: { N: '1' } }, 'myapp_1'],
      [web(), {}, 'shop'],
      [web(), { tree: { 'My Shop/compose.yaml': web() }, cwd: 'My Shop' }, 'myshop'],
    ];
    for (const [text, setup, name] of cases) t.equal(printConfig(text, setup)['name'], name, name);
    const advice = 'give one with -p, of lowercase letters, digits, - and _, that begins with a letter or digit';
    for (const name of ['Upper', '_a', 'a.b'])
      t.equal(loadingError(web(), { flags: { name } }), `invalid project name "${name}": ${advice}`);
    t.equal(loadingError(web(), { tree: { '+/compose.yaml': web() }, cwd: '+' }), `invalid project name "": ${advice}`);
  },
);

await t.test('loadProject merges an override file into the base file with the merge rule of each key', async (t) => {
  const tcp = { mode: 'ingress', protocol: 'tcp' };
  const bind = (source: string, target: string) => ({ type: 'bind', source, target, bind: {} });
  const cases: readonly (readonly [base: string, override: string, merged: object])[] = [
    ['user: a, hostname: a', 'user: b', { user: 'b', hostname: 'a' }],
    ['command: [a], entrypoint: [a]', 'command: [b], entrypoint: null', { command: ['b'] }],
    [
      'healthcheck: {test: a, retries: 1}',
      'healthcheck: {test: b}',
      { healthcheck: { test: ['CMD-SHELL', 'b'], retries: 1 } },
    ],
    [
      'environment: [A=a, B=a, C=a]',
      'environment: {B: b, C: , D: b}',
      { environment: { A: 'a', B: 'b', C: null, D: 'b' } },
    ],
    ['cap_add: [A, B]', 'cap_add: [C, A]', { cap_add: ['A', 'B', 'C'] }],
    ['security_opt: [a, b]', 'security_opt: [c, a]', { security_opt: ['a', 'b', 'c'] }],
    ['volumes: ["/a:/one", "/a:/two"]', 'volumes: ["/b:/one"]', { volumes: [bind('/b', '/one'), bind('/a', '/two')] }],
    [
      'devices: ["/a:/one", "/a:/two"]',
      'devices: ["/b:/one"]',
      {
        devices: [
          { source: '/b', target: '/one', permissions: 'rwm' },
          { source: '/a', target: '/two', permissions: 'rwm' },
        ],
      },
    ],
    [
      'ports: ["1:11"]',
      'ports: ["0.0.0.0:1:11", "11:1", "1:11/udp", "127.0.0.1:1:11"]',
      {
        ports: [
          { ...tcp, host_ip: '0.0.0.0', published: '1', target: 11 },
          { ...tcp, published: '11', target: 1 },
          { ...tcp, published: '1', target: 11, protocol: 'udp' },
          { ...tcp, host_ip: '127.0.0.1', published: '1', target: 11 },
        ],
      },
    ],
    [
      'secrets: [a], configs: [a]',
      'secrets: [{source: b, target: /run/secrets/a}], configs: [{source: b, target: /a}, b]',
      {
        secrets: [{ source: 'b', target: '/run/secrets/a' }],
        configs: [{ source: 'b', target: '/a' }, { source: 'b' }],
      },
    ],
    ['networks: {default: {aliases: [a]}}', 'networks: [default]', { networks: { default: { aliases: ['a'] } } }],
    ['networks: [default]', 'networks: {default: {aliases: [b]}}', { networks: { default: { aliases: ['b'] } } }],
    [
      'networks: {default: {aliases: [a]}}',
      'networks: {default: {aliases: [b]}}',
      { networks: { default: { aliases: ['a', 'b'] } } },
    ],
    ['logging: {driver: a, options: {a: a}}', 'logging: {driver: b}', { logging: { driver: 'b' } }],
    [
      'logging: {driver: a, options: {a: a}}',
      'logging: {driver: a}',
      { logging: { driver: 'a', options: { a: 'a' } } },
    ],
    ['logging: {driver: a}', 'logging: {options: {b: b}}', { logging: { driver: 'a', options: { b: 'b' } } }],
    ['logging: {options: {a: a}}', 'logging: {driver: b}', { logging: { driver: 'b', options: { a: 'a' } } }],
    ['user: a, dns: [a], tty: true', 'user: !reset b, dns: !override [b]', { dns: ['b'], tty: true }],
    ['environment: {A: a, B: a}', 'environment: {A: !reset null}', { environment: { B: 'a' } }],
  ];
  const files = 'secrets: {a: {file: a}, b: {file: b}}\nconfigs: {a: {file: a}, b: {file: b}}';
  for (const [base, override, merged] of cases) {
    const tree = { 'compose.override.yaml': web(override) };
    t.strictSame(printWeb(`${web(base)}\n${files}`, { tree }), merged, `${override} over ${base}`);
  }
  t.strictSame(
    printWeb(`${user('a')}\n---\n${hostname('b')}`),
    { user: 'a', hostname: 'b' },
    'a second document is an override',
  );
});

await t.test("an override file replaces a network's IPAM pool if the pool has the same subnet", async (t) => {
  const pools = (config: string): string => `networks: {default: {ipam: {config: [${config}]}}}`;
  const text = `${web()}\n${pools('{subnet: a}')}\n---\n${pools('{subnet: a, gateway: g}, {subnet: b}')}`;
  t.strictSame(printConfig(text)['networks'], {
    default: { name: 'shop_default', ipam: { config: [{ subnet: 'a', gateway: 'g' }, { subnet: 'b' }] } },
  });
});

await t.test(
  'when compose files are merged, an error message names the last file that set the invalid key',
  async (t) => {
    const problem = 'services.web.secrets: "a" is not defined under the top-level secrets';
    const merging = (override: string) =>
      loadingError(web('secrets: [a]'), { tree: { 'compose.override.yaml': `\n${override}` } });
    t.equal(merging(web('secrets: [a]')), `compose.override.yaml:2: ${problem}`);
    t.equal(merging(web()), `compose.yaml:1: ${problem}`);
  },
);

await t.test(
  'loadProject reads env_file and label_file entries in order, and the environment and labels keys take precedence over them',
  async (t) => {
    const keys = `env_file: [a, {path: b, required: false}, {path: no, required: false}], environment: {C: own, OWN: own},
    label_file: [a, labels], labels: {C: own}`;
    const tree = { a: 'A=a\nB=a\nC=a', b: 'B=$A-$OWN-$SET', labels: 'B=${SET:-unseen}' };
    t.strictSame(printWeb(web(keys), { tree, env: { SET: 'shell' } }), {
      environment: { A: 'a', B: 'a-own-shell', C: 'own', OWN: 'own' },
      labels: { A: 'a', B: 'unseen', C: 'own' },
      label_file: ['/home/shop/a', '/home/shop/labels'],
    });
  },
);

await t.test(
  'a service inherits keys through extends, and inherited paths are resolved relative to the file that defines them',
  async (t) => {
    const tree = {
      'lib/a.yaml':
        'services: {a: {extends: {file: deep/b.yaml, service: b}, dns: [a], hostname: $SET}, broken: {zzz: 1}}',
      'lib/deep/b.yaml': 'services: {b: {extends: c, build: ., dns: [b]}, c: {user: c, cap_add: [C], env_file: c.env}}',
      'lib/deep/c.env': 'C=c',
    };
    const inherited = {
      build: { context: '/home/shop/lib/deep', dockerfile: 'Dockerfile' },
      environment: { C: 'c' },
      hostname: 'value',
    };
    const extending = (keys: string, other = '') =>
      printWeb(
        `services: {web: {image: i, extends: {file: lib/a.yaml, service: a}, ${keys}}, other: {image: i, ${other}}}`,
        {
          tree,
          env: { SET: 'value' },
        },
      );
    t.strictSame(extending('dns: [own]', 'user: !reset null'), {
      ...inherited,
      dns: ['b', 'a', 'own'],
      user: 'c',
      cap_add: ['C'],
    });
    t.strictSame(extending('dns: !override [own], user: !reset null'), { ...inherited, dns: ['own'], cap_add: ['C'] });
  },
);

await t.test(
  'loadProject rejects extends and include entries that are circular or refer to a missing file or service',
  async (t) => {
    const tree = { 'a.yaml': 'services: {a: {}}\ninclude: [compose.yaml]', 'empty.yaml': '' };
    const cases = [
      [web('extends: db'), 'compose.yaml:1: services.web.extends: no service "db" in compose.yaml'],
      [web('extends: {file: a.yaml, service: db}'), 'compose.yaml:1: services.web.extends: no service "db" in a.yaml'],
      [web('extends: {file: empty.yaml, service: a}'), 'compose.yaml:1: services.web.extends: empty.yaml is empty'],
      [web('extends: {file: no.yaml, service: a}'), 'compose.yaml:1: services.web.extends: no.yaml does not exist'],
      [
        'services: {a: {extends: b}, b: {extends: a}}',
        'compose.yaml:1: services.a.extends: circular reference: a in compose.yaml extends b in compose.yaml extends a in compose.yaml',
      ],
      ['\ninclude: [no.yaml]', 'compose.yaml:2: include: no.yaml does not exist'],
      ['include: [{path: empty.yaml, env_file: no.env}]', 'compose.yaml:1: include: no.env does not exist'],
      ['include: [a.yaml]', 'a.yaml:2: include: include cycle: compose.yaml includes a.yaml includes compose.yaml'],
    ] as const;
    for (const [text, message] of cases) t.equal(loadingError(text, { tree }), message, message);
  },
);

await t.test(
  "an included Compose project uses its own directory and .env, but the including project's variables take precedence",
  async (t) => {
    const tree = {
      '.env': 'OUTER=outer',
      'other.env': 'OWN=other',
      'elsewhere/.env': 'OWN=elsewhere',
      'db/.env': 'OUTER=inner\nOWN=own',
      'db/a.yaml': `name: ignored\nx-inner: 1\n${web('build: {target: t}, user: $OUTER-$OWN')}`,
      'db/b.yaml': hostname('b'),
    };
    const built = (context: string) => ({ build: { context, dockerfile: 'Dockerfile', target: 't' } });
    const cases = [
      ['include: [db/a.yaml]', { ...built('/home/shop/db'), user: 'outer-own' }],
      [
        'include: [{path: [db/a.yaml, db/b.yaml], env_file: other.env}]',
        { ...built('/home/shop/db'), user: 'outer-other', hostname: 'b' },
      ],
      [
        'include: [{path: db/a.yaml, project_directory: elsewhere}]',
        { ...built('/home/shop/elsewhere'), user: 'outer-elsewhere' },
      ],
      [`include: [db/a.yaml]\n${web('user: local, build: !reset null')}`, { user: 'local' }],
    ] as const;
    for (const [text, service] of cases) t.strictSame(printWeb(text, { tree }), service, text);
    const { name, 'x-inner': extension } = printConfig('include: [db/a.yaml]', { tree });
    t.strictSame([name, extension], ['shop', undefined], 'its name and extensions are not taken over');
  },
);

await t.test(
  'Compose profiles are enabled by --profile, by COMPOSE_PROFILES, or by naming a service that has the profile',
  async (t) => {
    const text = `
services:
  web: {image: i}
  debug: {image: i, profiles: [debug]}
  seed: {image: i, profiles: [tools, data]}
  lint: {image: i, profiles: [tools]}`;
    const cases: readonly (readonly [Setup, string, string])[] = [
      [{}, 'web', 'debug seed lint'],
      [{ flags: { profiles: ['data'] }, env: { COMPOSE_PROFILES: 'debug' } }, 'web seed', 'debug lint'],
      [{ flags: { profiles: [] }, env: { COMPOSE_PROFILES: 'debug, data' } }, 'web debug seed', 'lint'],
      [{ flags: { profiles: ['*'] } }, 'web debug seed lint', ''],
      [{ flags: { services: ['seed', 'unknown'] } }, 'web seed lint', 'debug'],
      [{ flags: { services: ['seed'], profiles: ['data'] } }, 'web seed', 'debug lint'],
    ];
    for (const [setup, enabled, disabled] of cases) {
      const { services, disabledServices } = load(text, setup).project;
      t.strictSame(
        [services, disabledServices].map((some) => Object.keys(some).join(' ')),
        [enabled, disabled],
        JSON.stringify(setup),
      );
    }
    t.equal(
      loadingError(web('profiles: [a], env_file: no.env')),
      'accepted',
      "a disabled service's files are not read",
    );
  },
);
