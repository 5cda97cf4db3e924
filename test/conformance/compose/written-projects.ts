/** Hand-written Compose projects, each of which exercises one feature of the loader. */

export interface Case {
  /** The content of each file of the project, keyed by path. */
  readonly files: Readonly<Record<string, string>>;
  readonly env?: Readonly<Record<string, string>>;
  /** The working directory, relative to the project. Default: the project's directory. */
  readonly cwd?: string;
  readonly flags?: {
    readonly files?: readonly string[];
    readonly envFiles?: readonly string[];
    readonly profiles?: readonly string[];
    readonly name?: string;
    readonly directory?: string;
    readonly services?: readonly string[];
  };
}

const web = (keys: string): string => `services: {web: {image: i, ${keys}}}`;
const one = (text: string): Case => ({ files: { 'compose.yaml': text } });
const withProfiles = `
services:
  web: {image: i, depends_on: {debug: {condition: service_started, required: false}, db: {condition: service_healthy}}}
  db: {image: i, volumes: ["data:/data"]}
  debug: {image: i, profiles: [debug], networks: [tools]}
  seed: {image: i, profiles: [tools, other], depends_on: [lint], env_file: seed.env}
  lint: {image: i, profiles: [other]}
  absent: {image: i, profiles: [never], env_file: absent.env}
volumes: {data: }
networks: {tools: }`;
const profileFiles = { 'compose.yaml': withProfiles, 'seed.env': 'A=1' };

export const accepted: Readonly<Record<string, Case>> = {
  'plain scalars': one(
    web(`environment: {a: true, b: 1.50, c: 010, d: yes, e: 1_000, f: 0x1f, g: 1e3, h: 12:30, i: 12345678901234567890,
      j: 1e30, k: 1000000.0, l: 0.00001, m: ~, n: 089, o: +1, p: !!str 010, q: True, r: 1.2.3, s: 0b11, t: -0o17}`),
  ),
  'anchors and merge keys': one(`
x-a: &a {image: a, user: a, environment: &env {A: 1}}
x-b: &b {user: b, tty: true}
services:
  toString: {<<: [*a, *b]}
  two: {image: two, <<: *a, environment: {<<: *env, B: $$2}}`),
  interpolation: {
    ...one(
      web(`command: ["$SET \${SET} $$SET $ a$ $1 $UNSET. \${EMPTY:-d} \${EMPTY-d} \${UNSET-d} \${SET:+r} \${EMPTY:+r} \${EMPTY+r}",
        "\${UNSET:-\${EMPTY:-$SET}b}c} \${UNSET:-{a}} \${UNSET-$$} \${SET:?e} \${EMPTY?e} \${SET:-\${UNSET:?e}} $COMPOSE_PROJECT_NAME"],
        labels: {$SET: $SET}, read_only: $YES, scale: $TWO`),
    ),
    env: { SET: 'a$b', EMPTY: '', YES: 'true', TWO: '2' },
  },
  'the dialect of .env': {
    files: {
      'compose.yaml': web('env_file: [.env, b.env, {path: raw.env, format: raw}], environment: {OWN: own, K: k}'),
      '.env': `\ufeff# comment\nA=1\r\nexport B = two words # comment\nC=a#b\nD='$A \\' \\n'\nE="$A \\" \\n \\$A \\\\ \\q"\nF="two\nlines" # c
G: yaml\nSHELL_WINS=file\nH=\${SHELL_WINS}-\${NO:-$A}\nINHERITED\nMISSING\nI=\nJ.k-l=m\nK=file`,
      'b.env': 'A=2\nL=$OWN$I$B',
      'raw.env': '# c\nM="$A" # m\nINHERITED\n',
    },
    env: { SHELL_WINS: 'shell', INHERITED: 'yes' },
  },
  'the nearest file and its override': {
    files: {
      'docker-compose.yml': web('build: ., user: $U'),
      'docker-compose.override.yml': web('ports: [80]'),
      '.env': 'U=u',
      'below/file': '',
    },
    cwd: 'below',
  },
  'COMPOSE_FILE and the name in .env': {
    files: {
      '.env': 'COMPOSE_FILE=a.yaml:b/b.yaml\nCOMPOSE_PROJECT_NAME=n',
      'a.yaml': `name: no`,
      'b/b.yaml': web('build: x'),
    },
  },
  'flags for files, directory and name': {
    files: { 'a/a.yaml': web('build: x, user: $U$V'), 'a/.env': 'U=no', 'b/.env': 'U=no', u: 'U=u', v: 'V=$U' },
    flags: { files: ['a/a.yaml'], directory: 'b', name: 'my_name', envFiles: ['u', 'v'] },
  },
  'a name is normalized': { ...one(`name: _My.App-$N\n${web('')}`), env: { N: '1' } },
  'several documents, !reset and !override': one(`
${web('environment: {A: a, B: b}, ports: [1], user: u, command: [a], dns: [a], healthcheck: {test: a, retries: 1}')}
---
${web('environment: {A: !reset null}, ports: !override [2], user: !reset x, command: null, dns: null, healthcheck: !override {test: b}')}`),
  'extends across files': {
    files: {
      'compose.yaml': `
services:
  web: {extends: {file: lib/a.yaml, service: a}, ports: !override [3], environment: [C=c], user: !reset null}
  copy: {extends: web}`,
      'lib/a.yaml':
        'services: {a: {extends: {file: deep/b.yaml, service: b}, ports: [2], volumes: [./x:/x]}, other: {}}',
      'lib/deep/b.yaml': 'services: {b: {build: ., ports: [1], env_file: b.env, user: u}}',
      'lib/deep/b.env': 'B=b',
    },
  },
  include: {
    files: {
      'compose.yaml': `
include: [db/compose.yaml, {path: [cache/a.yaml, cache/b.yaml], env_file: other.env, project_directory: elsewhere}]
services: {web: {image: i, depends_on: [db, cache]}, db: {user: local}}`,
      '.env': 'TAG=outer',
      'other.env': 'USER_NAME=other',
      'elsewhere/file': '',
      'db/.env': 'TAG=inner\nOWN=own',
      'db/compose.yaml': `
name: ignored
services: {db: {image: "db:$TAG-$OWN", build: {target: t}, volumes: [./x:/x, data:/data], secrets: [key]}}
volumes: {data: }
secrets: {key: {file: key}}`,
      'cache/a.yaml': 'services: {cache: {build: here}}',
      'cache/b.yaml': 'services: {cache: {user: $USER_NAME}}',
    },
  },
  'no profile': { files: profileFiles },
  'a profile by flag': { files: profileFiles, flags: { profiles: ['debug'] }, env: { COMPOSE_PROFILES: 'never' } },
  'profiles by variable': { files: profileFiles, env: { COMPOSE_PROFILES: 'debug,other' } },
  'a named service enables its profiles': { files: profileFiles, flags: { services: ['seed'] } },
  'a named service brings its dependencies': { files: profileFiles, flags: { services: ['web'] } },
};

/**
 * Invalid projects that Docker Compose also rejects, each with a pattern for the error message of Flotilla's loader.
 */
export const refused: readonly (readonly [Case, RegExp])[] = [
  [one('services:\n  web:\n    image: i\n    enviroment: []'), /yaml:4: services.web.enviroment: .*mean environment\?/],
  [one('services:\n  web:\n    image: i\n    image: j'), /yaml:4: key "image" already set in map/],
  [
    one('services:\n  web:\n    image: i\n    ports:\n      - 80\n      - 8o'),
    /yaml:6: services.web.ports\[1]: invalid port/,
  ],
  [one('services:\n  web:\n    image: ${TAG:?set it}'), /yaml:3: services.web.image: required variable TAG .*: set it/],
  [one(web('user: "${"')), /yaml:1: services.web.user: invalid interpolation/],
  [one(web('user: 1000')), /user: must be a string/],
  [one(web('stop_grace_period: 10')), /stop_grace_period: must be a duration/],
  [one(web('command: echo "a')), /command: unbalanced quotes/],
  [one(web('volumes: ["data:/data"]')), /volumes: "data" is not defined/],
  [one(web('depends_on: [db]')), /depends_on.db: service "db" is not defined/],
  [one(web('links: [web]')), /dependency cycle: web -> web/],
  [one(web('extends: web')), /extends: circular reference/],
  [one(web('env_file: no.env')), /env_file: .*no.env does not exist/],
  [one(web('container_name: one, scale: 2')), /container_name: must be unique/],
  [one(web('network_mode: host, networks: [default]')), /network_mode: conflicts with networks/],
  [one(web('healthcheck: {test: [curl]}')), /healthcheck.test: must begin with CMD/],
  [one('services: {web: {user: u}}'), /services.web: needs an image or a build/],
  [one('services: {a b: {image: i}}'), /services.a b: a name may contain only/],
  [one('secrets: {key: {}}'), /secrets.key: needs exactly one of file, environment/],
  [one('include: [compose.yaml]'), /yaml:1: include: include cycle/],
  [one('x-a: &a [*a]'), /yaml:1: exceeded max depth/],
  [one(''), /empty compose file/],
  [{ files: { 'compose.yaml': web(''), '.env': 'A=1\nB="open\n' } }, /\.env:2: B: unterminated/],
  [
    { files: { 'compose.yaml': web(''), 'compose.override.yaml': '\nservices:\n  web:\n    secrets: [a]' } },
    /override.yaml:4: /,
  ],
  [{ files: profileFiles, flags: { profiles: ['tools'] } }, /seed.depends_on.lint: .*enable its profile other/],
  [{ ...one(web('')), flags: { name: 'Upper' } }, /invalid project name "Upper"/],
];
