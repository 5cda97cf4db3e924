/**
 * These tests check the validation rules that span several keys of a Compose project, and the functions with which
 * commands query a loaded project.
 */
import t from 'tap';
import {
  readSecretOrConfig,
  resolveServiceImage,
  inDependencyOrder,
  selectServices,
  requireService,
  withServices,
  withoutUnusedResources,
} from '@flotilla/compose/project';
import { describeRefusal, load, loadingError, printWeb, web } from '../../support/projects.ts';
import { asJson } from '../../support/results.ts';

const withOthers = (keys: string): string =>
  `services: {web: {image: i, ${keys}}, db: {image: i, container_name: taken}, debug: {image: i, profiles: [a, b]}}`;

await t.test(
  'loadProject rejects service keys that contradict each other or refer to something that is not defined',
  async (t) => {
    const undefinedIn = (kind: string): string => `${kind}: "a1" is not defined under the top-level ${kind}`;
    const cases = [
      ['networks: [a1]', undefinedIn('networks')],
      ['volumes: ["a1:/a"]', undefinedIn('volumes')],
      ['secrets: [a1]', undefinedIn('secrets')],
      ['build: {secrets: [a1]}', undefinedIn('secrets')],
      ['configs: [a1]', undefinedIn('configs')],
      ['models: [a1]', undefinedIn('models')],
      ['depends_on: [cache]', 'depends_on.cache: service "cache" is not defined'],
      [
        'depends_on: {cache: {condition: service_started, required: false}}',
        'depends_on.cache: service "cache" is not defined',
      ],
      ['depends_on: [debug]', 'depends_on.debug: service "debug" is disabled: enable its profile a or b'],
      ['container_name: taken', 'container_name: is also used by service "db"'],
      ['container_name: own, scale: 2', 'container_name: must be unique, so the service can have only one replica'],
      [
        'container_name: own, deploy: {replicas: 2}',
        'container_name: must be unique, so the service can have only one replica',
      ],
      ['build: {dockerfile: a, dockerfile_inline: b}', 'build.dockerfile: conflicts with dockerfile_inline'],
      ['platform: a, build: {platforms: [b]}', "build.platforms: must include the service's platform a"],
      ['network_mode: host, networks: [default]', 'network_mode: conflicts with networks'],
      ['healthcheck: {test: [curl]}', 'healthcheck.test: must begin with CMD, CMD-SHELL or NONE'],
      ['scale: 0, deploy: {replicas: 1}', 'scale: differs from deploy.replicas'],
      ['cpus: 1, deploy: {resources: {limits: {cpus: "2"}}}', 'cpus: differs from deploy.resources.limits.cpus'],
      [
        'mem_limit: 1m, deploy: {resources: {limits: {cpus: "2"}}}',
        'mem_limit: differs from deploy.resources.limits.memory',
      ],
      [
        'pids_limit: 1, deploy: {resources: {limits: {pids: 2}}}',
        'pids_limit: differs from deploy.resources.limits.pids',
      ],
      [
        'mem_reservation: 1m, deploy: {resources: {reservations: {memory: 2m}}}',
        'mem_reservation: differs from deploy.resources.reservations.memory',
      ],
      ['volumes: [/data], tmpfs: "/data:size=1m"', 'tmpfs: /data is mounted twice'],
      ['tmpfs: [/data, "/data:ro"]', 'tmpfs: /data is mounted twice'],
      ['develop: {watch: [{path: a, action: sync+restart}]}', 'develop.watch: action sync+restart needs a target'],
      ['develop: {watch: [{path: a, action: sync+exec, target: /t}]}', 'develop.watch: action sync+exec needs an exec'],
    ] as const;
    for (const [keys, message] of cases)
      t.equal(loadingError(withOthers(keys)), `compose.yaml:1: services.web.${message}`, keys);
    t.equal(loadingError('services: {web: {user: u}}'), 'compose.yaml:1: services.web: needs an image or a build');
  },
);

await t.test('loadProject accepts related service keys whose values are consistent', async (t) => {
  for (const keys of [
    'depends_on: {debug: {condition: service_started, required: false}}',
    'container_name: own, scale: 1',
    'platform: a',
    'platform: a, build: .',
    'platform: a, build: {platforms: []}',
    'build: {platforms: [b]}',
    'scale: 2, deploy: {replicas: 2}',
    'cpus: 1, mem_limit: 1m, pids_limit: 2, deploy: {resources: {limits: {cpus: "1", memory: 1m, pids: 2}}}',
    'mem_reservation: 1m, deploy: {resources: {reservations: {memory: 1m}}}',
    'cpus: 0, deploy: {resources: {limits: {cpus: "1"}}}',
    'cpus: 1, deploy: {resources: {reservations: {cpus: "2"}}}',
    'volumes: [/data], tmpfs: [/a, /b]',
  ])
    t.equal(loadingError(withOthers(keys)), 'accepted', keys);
  for (const keys of ['build: .', 'provider: {type: t}'])
    t.equal(loadingError(`services: {web: {${keys}}}`), 'accepted', keys);
});

await t.test(
  'loadProject requires exactly one source for a secret or config, and rejects settings on an external volume',
  async (t) => {
    const cases = [
      ['secrets: {a: {}}', 'secrets.a: needs exactly one of file, environment'],
      ['secrets: {a: {file: a, environment: A}}', 'secrets.a: needs exactly one of file, environment'],
      ['configs: {a: {file: a, content: b}}', 'configs.a: needs exactly one of file, environment, content'],
      ['volumes: {a: {external: true, driver: d}}', 'volumes.a.driver: conflicts with external'],
      ['volumes: {a: {external: true, driver_opts: {a: b}}}', 'volumes.a.driver_opts: conflicts with external'],
      ['volumes: {a: {external: true, labels: [a]}}', 'volumes.a.labels: conflicts with external'],
    ] as const;
    for (const [text, message] of cases) t.equal(loadingError(`${web()}\n${text}`), `compose.yaml:2: ${message}`, text);
    t.equal(loadingError(`${web()}\nsecrets: {a: {external: true}}`), 'accepted');
  },
);

const graph = (dependencies: Readonly<Record<string, string>>): string =>
  `services: {${Object.entries(dependencies)
    .map(([name, others]) => `${name}: {image: i, depends_on: [${others}]}`)
    .join()}}`;

await t.test(
  'loadProject reports a dependency cycle with its path, and accepts diamond-shaped dependencies',
  async (t) => {
    t.equal(
      loadingError(graph({ a: 'b', b: 'c', c: 'b' })),
      'compose.yaml:1: services.b.depends_on: dependency cycle: b -> c -> b',
    );
    t.equal(loadingError(graph({ a: 'b, c', b: 'd', c: 'd', d: '' })), 'accepted');
  },
);

await t.test(
  'links, shared namespaces and volumes_from add implicit dependencies to a service, which an explicit depends_on overrides',
  async (t) => {
    const started = { condition: 'service_started', required: true };
    const cases = [
      ['depends_on: [db]', started],
      ['links: ["db:alias"]', { ...started, restart: true }],
      ['network_mode: "service:db"', { ...started, restart: true }],
      ['ipc: "service:db", pid: host', { ...started, restart: true }],
      ['volumes_from: ["db:ro", "container:other"]', started],
      ['links: [db], depends_on: {db: {condition: service_healthy}}', { condition: 'service_healthy', required: true }],
      [
        'depends_on: {db: {condition: service_completed_successfully, required: false}}',
        { condition: 'service_completed_successfully', required: false },
      ],
    ] as const;
    for (const [keys, db] of cases) t.strictSame(printWeb(withOthers(keys))['depends_on'], { db }, keys);
  },
);

await t.test('a Compose project has the default network only if a service is attached to it', async (t) => {
  const networks = (keys: string) => Object.keys(load(`${web(keys)}\nnetworks: {back: }`).project.networks);
  t.strictSame(networks(''), ['default', 'back']);
  for (const keys of ['networks: [back]', 'network_mode: host', 'provider: {type: t}'])
    t.strictSame(networks(keys), ['back'], keys);
});

const { project } = load(`
services:
  web: {image: i, depends_on: {Api: {condition: service_started}, debug: {condition: service_started, required: false}}}
  Api: {build: ., depends_on: [db]}
  db: {image: "db:1", volumes: [data:/data, /anonymous], secrets: [key]}
  mail: {image: i, configs: [site]}
  debug: {image: i, profiles: [debug]}
volumes: {data: , unused: }
secrets: {key: {file: key}}
configs: {site: {content: a}}`);

await t.test(
  'selectServices disables the services that are not selected, and drops the dependencies on them',
  async (t) => {
    const select = (names: readonly string[], dependencies: boolean) => {
      const { services, disabledServices } = selectServices(project, names, { dependencies });
      const enabled = Object.entries(services).map(([name, service]) =>
        [name, ...Object.keys(service.depends_on ?? {})].join('>'),
      );
      return [enabled.join(' '), Object.keys(disabledServices).join(' ')];
    };
    t.strictSame(select([], false), ['web>Api>debug Api>db db mail', 'debug']);
    t.strictSame(select(['web'], true), ['web>Api Api>db db', 'mail debug']);
    t.strictSame(select(['web', 'mail'], false), ['web mail', 'Api db debug']);
  },
);

await t.test(
  "selectServices and requireService reject an unknown service, and list the project's services in the error",
  async (t) => {
    t.equal(
      describeRefusal(() => selectServices(project, ['shop'], { dependencies: false })),
      'COMPOSE_NO_SERVICE no such service: shop (the project has web, Api, db, mail, debug)',
    );
    t.equal(
      describeRefusal(() => requireService(load('name: a').project, 'web')),
      'COMPOSE_NO_SERVICE no such service: web (the project has none)',
    );
  },
);

await t.test('inDependencyOrder lists each service after the services that it depends on', async (t) => {
  t.strictSame(
    inDependencyOrder(project).map(([name]) => name),
    ['db', 'Api', 'web', 'mail'],
  );
});

await t.test('resolveServiceImage names the image PROJECT-SERVICE for a service without an image key', async (t) => {
  t.strictSame(
    ['db', 'Api', 'debug'].map((name) => resolveServiceImage(project, name)),
    ['db:1', 'shop-api', 'shop-debug'],
  );
});

await t.test(
  'withoutUnusedResources keeps only the networks, volumes, secrets and configs that an enabled service uses',
  async (t) => {
    const { networks, volumes, secrets, configs } = withoutUnusedResources(
      selectServices(project, ['db'], { dependencies: false }),
    );
    t.strictSame([networks, volumes, secrets, configs].map(Object.keys), [['default'], ['data'], ['key'], []]);
  },
);

await t.test('withServices applies a function to every enabled service of a project', async (t) => {
  const changed = withServices(project, (_, name) => ({ user: name }));
  t.strictSame(asJson(changed.services), {
    web: { user: 'web' },
    Api: { user: 'Api' },
    db: { user: 'db' },
    mail: { user: 'mail' },
  });
  t.equal(changed.name, 'shop');
});

await t.test(
  "readSecretOrConfig reads a config's content from its file, its environment variable or its inline content",
  async (t) => {
    const cases = [
      ['file: a', 'from the file'],
      ['environment: SET', 'value'],
      ['environment: EMPTY', ''],
      ['content: "a $SET"', 'a value'],
    ] as const;
    const read = (keys: string): string => {
      const setup = { tree: { a: 'from the file', 'directory/a': '' }, env: { SET: 'value', EMPTY: '' } };
      return readSecretOrConfig(load(`configs: {site: {${keys}}}`, setup).project, 'configs', 'site').toString();
    };
    for (const [keys, content] of cases) t.equal(read(keys), content, keys);
    const failures = [
      ['file: missing', 'missing is not a file'],
      ['file: directory', 'directory is not a file'],
      ['environment: UNSET', 'the variable UNSET is not set'],
      ['external: true', 'needs a file or a variable'],
    ] as const;
    for (const [keys, message] of failures)
      t.equal(
        describeRefusal(() => read(keys)),
        `compose.yaml:1: configs.site: ${message}`,
        keys,
      );
  },
);
