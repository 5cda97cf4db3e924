/**
 * These tests check the translation of a compose file into StackServices, Secrets, ConfigMaps and
 * PersistentVolumeClaims.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { loadProject, translate } from '@flotilla/compose/project';

function translated(t: Test, text: string, { files = {}, sharesFiles = true, node = '' } = {}) {
  const cwd = t.testdir(files);
  writeFileSync(join(cwd, 'compose.yaml'), text);
  const project = loadProject({ cwd, env: { TOKEN: 'secret' }, name: 'shop', warn: (message) => t.fail(message) });
  const translation = translate(project, { sharesFiles, node: node || undefined });
  const warnings = translation.warnings.map((warning) => warning.replace(/^.*?compose.yaml:/, ''));
  return { ...translation, warnings, cwd, spec: translation.services.get('web')?.spec };
}

const web = (keys: string): string => `services: {web: {image: i, ${keys}}}`;

await t.test(
  'translate warns about a rebuild watch rule on a service without a build, but not about a sync+restart rule',
  async (t) => {
    const rules = '[{path: a, action: rebuild}, {path: proxy.conf, action: sync+restart, target: /x}]';
    const { warnings } = translated(t, web(`develop: {watch: ${rules}}`));
    t.match(warnings, [/the action rebuild cannot update the files of a service that has no build/]);
    t.equal(warnings.length, 1);
  },
);

await t.test(
  'translate gives a StackService the aliases, dependencies and settings of its Compose service',
  async (t) => {
    const { services, spec, warnings } = translated(
      t,
      `
services:
  web:
    image: i
    command: run "a b"
    environment: [A=1, UNSET]
    user: www:www
    restart: on-failure:3
    links: ["my_db:sql"]
    ports: ["127.0.0.1:8080:80", "0.0.0.0:53:53/udp", "[::]:53:53/udp", 9000]
    healthcheck: {test: check, interval: 1500ms}
    mem_limit: 1m
    networks: [back]
  my_db: {image: i, container_name: database, networks: {back: {aliases: [db.local]}}}
networks: {back: {internal: true}}`,
      { sharesFiles: false },
    );
    const db = services.get('my_db');
    t.same([...services.keys()], ['my_db', 'web'], 'dependencies come first');
    t.same(db?.spec.task.networks, [
      { name: 'back', internal: true, aliases: ['my_db', 'database', 'db.local', 'sql'] },
    ]);
    t.strictSame(spec, {
      task: {
        image: 'i',
        pullPolicy: 'IfNotPresent',
        command: ['run', 'a b'],
        environment: { A: '1' },
        unsetVariables: ['UNSET'],
        user: 'www:www',
        healthcheck: { test: ['CMD-SHELL', 'check'], intervalSeconds: 2 },
        restart: { condition: 'on-failure', maxAttempts: 3 },
        networks: [{ name: 'back', internal: true }],
        limits: { memoryBytes: 1_048_576 },
      },
      ports: [
        { target: 80, published: 8080, protocol: 'TCP', hostIP: '127.0.0.1' },
        { target: 53, published: 53, protocol: 'UDP' },
        { target: 9000, protocol: 'TCP' },
      ],
      replicaName: 'shop-web',
      dependsOn: [{ service: db?.metadata.name, condition: 'started' }],
      update: { parallelism: 0, monitorSeconds: 0, failureAction: 'continue' },
    });
    t.same(warnings, []);
  },
);

await t.test(
  'a translated service does not restart, unless it sets a restart policy or uses Swarm features such as update_config',
  async (t) => {
    const restartOf = (keys: string) => translated(t, web(keys)).spec?.task.restart;
    t.same(restartOf(''), { condition: 'none' });
    t.same(restartOf('restart: unless-stopped'), { condition: 'any' });
    t.same(restartOf('restart: always, deploy: {restart_policy: {condition: none}}'), { condition: 'none' });
    t.equal(restartOf('deploy: {update_config: {order: start-first}}'), undefined);
    t.throws(() => restartOf('restart: sometimes'), /yaml:1: services.web.restart: must be one of no, always/);
  },
);

await t.test('translate warns about each ignored key, with its line number', async (t) => {
  const { warnings, spec } = translated(
    t,
    `services:
  web:
    image: i
    init: false
    cpuset: "1"
    networks: {outer: {priority: 1}}
    volumes: ["/var/run/docker.sock:/var/run/docker.sock", "nfs:/nfs"]
    deploy: {resources: {reservations: {generic_resources: [{discrete_resource_spec: {kind: a, value: 1}}]}}}
    labels: {"a[0]": x, b: y}
networks: {outer: {external: true}, unused: {attachable: true}}
volumes: {nfs: }`,
  );
  t.same(warnings.map((warning) => warning.split(' ', 2).join(' ')).toSorted(), [
    '5: services.web.cpuset:',
    '6: services.web.networks.outer.priority:',
    '7: services.web.volumes:',
    '8: services.web.deploy.resources.reservations.generic_resources:',
    '9: services.web.labels.a[0]:',
  ]);
  const onHost = web('network_mode: host, ports: ["127.0.0.1:1:80"]');
  t.match(translated(t, onHost, { sharesFiles: false }).warnings, [/ports: ignored in network mode host/]);
  t.same(
    translated(t, onHost).spec?.ports,
    [{ target: 80, published: 80, protocol: 'TCP', hostIP: '127.0.0.1' }],
    'a local cluster serves it',
  );
  t.same(spec?.task.labels, { b: 'y' });
  t.same(spec?.task.mounts, [{ type: 'volume', source: 'nfs', target: '/nfs' }]);
});

await t.test('the name of a translated secret or config changes only when its content changes', async (t) => {
  const text = (content: string): string => `${web('secrets: [token, outer], configs: [{source: site, mode: 0400}]')}
secrets: {token: {environment: TOKEN}, outer: {external: true}}
configs: {site: {content: ${content}}}`;
  const [first, second] = [translated(t, text('one')), translated(t, text('two'))];
  t.match(first.objects, [
    { kind: 'Secret', metadata: { namespace: 'shop' }, data: { content: btoa('secret') } },
    { kind: 'ConfigMap', data: { content: 'one' } },
  ]);
  t.match(first.spec?.task.files, [
    { name: first.objects[0]?.metadata.name, target: '/run/secrets/token' },
    { name: 'outer', target: '/run/secrets/outer' },
    { name: first.objects[1]?.metadata.name, target: '/site', mode: 0o400 },
  ]);
  t.same(first.externals, [{ kind: 'Secret', name: 'outer' }]);
  t.equal(first.objects[0]?.metadata.name, second.objects[0]?.metadata.name);
  t.not(first.objects[1]?.metadata.name, second.objects[1]?.metadata.name);
  t.throws(
    () => translated(t, `${web('secrets: [a]')}\nsecrets: {a: {environment: NO}}`),
    /:2: secrets.a: .* NO is not set/,
  );
});

await t.test(
  'a bind mount uses the host path on a local cluster, and a copy of the file on a remote cluster',
  async (t) => {
    const text = web('volumes: ["./file:/file:ro", "./absent:/absent", "/etc:/etc"]');
    const files = { file: 'text' };
    const local = translated(t, text, { files });
    t.same(local.directories, [join(local.cwd, 'absent')]);
    t.equal(local.spec?.task.mounts?.length, 3);

    const remote = translated(t, text, { files, sharesFiles: false });
    t.match(remote.spec?.task.files, [{ kind: 'Secret', target: '/file' }]);
    t.match(remote.warnings, [/absent is not copied/]);
    t.same(remote.directories, []);
    t.throws(() => translated(t, web('volumes: [{type: bind, source: absent, target: /a}]')), /absent does not exist/);
  },
);

await t.test(
  "translate turns `deploy` into a StackService's mode, placement, resources and update policy",
  async (t) => {
    const deploy = `deploy: {mode: replicated-job, replicas: 3, endpoint_mode: dnsrr,
    placement: {constraints: [node.labels.disk == ssd], preferences: [{spread: node.labels.zone}], max_replicas_per_node: 1},
    resources: {limits: {cpus: "0.5"}, reservations: {memory: 1m}},
    update_config: {order: start-first, parallelism: 2, failure_action: rollback}, rollback_config: {delay: 1s}}`;
    t.hasStrict(translated(t, web(deploy)).spec, {
      mode: 'replicated-job',
      replicas: 3,
      endpointMode: 'dnsrr',
      task: {
        drains: true,
        placement: { constraints: ['node.labels.disk == ssd'], spread: ['node.labels.zone'], maxReplicasPerNode: 1 },
        limits: { cpus: 0.5 },
        reservations: { memoryBytes: 1_048_576 },
      },
      update: { order: 'start-first', parallelism: 2, failureAction: 'rollback' },
      rollback: { delaySeconds: 1 },
    });
  },
);

await t.test('on a local cluster, translate keeps the address that a published port names', async (t) => {
  const { spec, warnings } = translated(t, web('ports: ["192.0.2.1:1:1", "0.0.0.0:2:2", "[::1]:3:3"]'));
  t.same(
    spec?.ports?.map(({ hostIP }) => hostIP),
    ['192.0.2.1', '0.0.0.0', '::1'],
  );
  t.same(warnings, []);
});

await t.test(
  "a Compose service that needs the local machine's files or addresses is pinned to that machine, as are the services that share its volumes",
  async (t) => {
    const { services, directories, objects, cwd } = translated(
      t,
      `
services:
  far: {image: i, volumes: ["b:/b"]}
  near: {image: i, volumes: ["a:/a", "b:/b"]}
  writer: {image: i, volumes: ["./out:/out", "a:/a"]}
  private: {image: i, ports: ["127.0.0.1:80:80"]}
  reader: {image: i, volumes: ["./file:/file:ro"], ports: ["80:80"]}
  agent: {image: i, volumes: ["c:/c"], ports: ["127.0.0.1:81:80"], deploy: {mode: global}}
volumes: {a: , b: , c: }`,
      { files: { file: 'text' }, sharesFiles: false, node: 'here' },
    );
    const pinned = [...services].filter(
      ([, { spec }]) => spec.task.placement?.constraints?.[0] === 'node.hostname==here',
    );
    t.same(pinned.map(([name]) => name).toSorted(), ['far', 'near', 'private', 'writer']);
    t.same(directories, [join(cwd, 'out')]);
    const perNode = objects.filter(({ metadata }) => metadata.annotations?.['flotilla.dev/volume-per-node']);
    t.same(
      perNode.map(({ metadata }) => metadata.name),
      ['c'],
      'a global service has its volume on each node',
    );
  },
);

await t.test(
  'translate copies a file from outside the project directory to a remote cluster only if the Compose file names it',
  async (t) => {
    const home = t.testdir({
      id_rsa: 'private',
      shop: { 'own.conf': 'public', 'linked.conf': t.fixture('symlink', '../id_rsa'), up: t.fixture('symlink', '..') },
    });
    const warningsOf = (text: string, { sharesFiles = false } = {}) => {
      writeFileSync(join(home, 'shop/compose.yaml'), text);
      const project = loadProject({ cwd: join(home, 'shop'), env: { HOME: home }, warn: (message) => t.fail(message) });
      return translate(project, { sharesFiles }).warnings;
    };
    const named = `${web('volumes: [./own.conf:/a:ro], secrets: [own, key]')}
secrets: {own: {file: own.conf}, key: {file: ~/id_rsa}}`;
    t.same(
      warningsOf(named).map((warning) => /: ([\w.]+): \/.+id_rsa is outside the project/.exec(warning)?.[1]),
      ['secrets.key'],
    );
    const linked = [
      web('volumes: [./linked.conf:/b:ro]'),
      `${web('configs: [linked]')}\nconfigs: {linked: {file: linked.conf}}`,
      `${web('secrets: [key]')}\nsecrets: {key: {file: up/id_rsa}}`,
    ];
    for (const text of linked) t.throws(() => warningsOf(text), /leads to \/.+id_rsa, which is outside the project/);
    for (const text of [named, ...linked])
      t.same(warningsOf(text, { sharesFiles: true }), [], 'a local cluster sees the files, as Docker does');
  },
);
