/** Tests `flotilla compose up`, `stop`, `start`, `restart`, `down` and `volumes`. */
import { failure, flotilla, output, rows, start } from '../support/flotilla.ts';
import { copyFileSync } from 'node:fs';
import { serviceLabel } from '@flotilla/api';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import { loadProject } from '@flotilla/compose/project';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import t from 'tap';
import { withBindablePorts } from '@flotilla/compose/commands/session/local-machine';
import { pod, refuse } from '../support/api.ts';
import { addMachine } from '../support/clusters.ts';
import { container, serveProject } from '../support/compose.ts';
import { emptyHome, write } from '../support/home.ts';

t.afterEach(emptyHome);

const shop = {
  db: {},
  web: { depends_on: { db: { condition: 'service_started', restart: true } } },
  cron: { depends_on: ['db'] },
};

/** Runs a compose command that must succeed, and returns its progress lines and warnings, sorted. */
async function reports(words: string): Promise<readonly string[]> {
  const { code, stderr } = await flotilla(`compose ${words}`);
  if (code !== 0) throw new Error(stderr);
  return stderr.split('\n').filter(Boolean).sort();
}

void t.test(
  'compose up starts the named services with their dependencies, and recreates services only as its flags specify',
  async (t) => {
    const { started, service, writeFile } = await serveProject(t, shop);
    const startedBy = async (flags: string) => (await reports(`up ${flags}`)) && started.splice(0).sort().join(' ');
    t.strictSame(await reports('up -d web --no-deps'), [' Service web  Started']);
    started.length = 0;
    t.equal(await startedBy('-d cron'), 'cron db');
    await startedBy('-d');
    t.equal(await startedBy('--wait'), '');
    t.equal(await startedBy('-d cron --force-recreate'), 'cron');
    t.equal(await startedBy('-d -V'), 'cron db web');
    writeFile({ ...shop, cron: { image: 'cron:2' } });
    await startedBy('-d --no-recreate');
    t.equal((await service('cron')).spec.task.image, 'cron:1');
    await startedBy('-d --scale cron=2 --scale web=10 --pull always');
    t.hasStrict((await service('cron')).spec, { replicas: 2, task: { image: 'cron:2' } });
    t.strictSame([(await service('web')).spec.replicas, (await service('db')).spec.replicas], [10, undefined]);
    t.match(JSON.stringify((await service('db')).spec.task), /always/i);
  },
);

void t.test(
  'compose up rejects unknown services, invalid flags and unsupported builds before it creates any service',
  async (t) => {
    const { api, writeFile } = await serveProject(t, shop);
    for (const flags of ['-d what', '-d --scale what=1', '--exit-code-from what'])
      t.match(await failure(`compose up ${flags}`), /no such service.*what/, flags);
    for (const value of ['web', 'web=1x'])
      t.equal(await failure(`compose up --scale ${value}`), `--scale takes SERVICE=NUM, not ${value}`);
    t.equal(await failure('compose up --watch'), 'nothing to watch: no selected service has develop.watch');
    writeFile({ web: { ports: ['80:80'], network_mode: 'none', build: 'https://example.com/a.git' } });
    t.match(
      await failure(`compose up --image-dir images`),
      /^warning: .* ignored in network mode none[^]*can't build from/,
    );
    writeFile({ debug: { profiles: ['debug'] } });
    t.equal(await failure('compose up'), 'no service selected');
    t.strictSame(await api.keys('StackService'), []);
  },
);

void t.test('compose up checks a published port at the address that the file names', async (t) => {
  const { api, writeFile } = await serveProject(t, { web: { ports: ['203.0.113.77::80'] } });
  t.match(await failure('compose up -d'), "at 203.0.113.77, where this machine can't listen");
  writeFile({ web: { ports: [`0.0.0.0:${api.port}:80`] }, admin: { ports: [`${api.port}:80`] } });
  t.match(await failure('compose up -d'), 'is also published by service');
});

void t.test('two services may publish one port at different addresses', needs('all of 127.0.0.0/8'), async (t) => {
  const { api, writeFile } = await serveProject(t, { web: {} });
  writeFile({ web: { ports: [`127.0.0.2:${api.port}:80`] }, admin: { ports: [`127.0.0.3:${api.port}:80`] } });
  t.match((await reports('up -d')).join(), `Service web  127.0.0.2:${api.port}->80/tcp`);
});

void t.test(
  'compose up fails if a port to publish is in use, and removes orphan services only with --remove-orphans',
  async (t) => {
    const { api, writeFile } = await serveProject(t, { old: {}, older: {}, debug: {} });
    await reports('up -d');
    writeFile({ web: { ports: [`${api.port}:80`] }, debug: { profiles: ['debug'] } });
    t.match(
      await failure('compose up -d'),
      `port ${api.port} of service web is in use on this machine: free it, or publish another one`,
    );
    const port = await reservePort();
    writeFile({ web: { ports: [`${port}:80`] }, admin: { ports: [`127.0.0.1:${port}:81`] } });
    t.match(await failure('compose up -d'), `port ${port} of service web is also published by service admin`);
    writeFile({ web: { ports: [`${port}:80`, `127.0.0.1:${port}:53/udp`] }, debug: { profiles: ['debug'] } });
    const lines = [` Service web  127.0.0.1:${port}->80/tcp, 127.0.0.1:${port}->53/udp`, ' Service web  Started'];
    t.strictSame(await reports('up -d'), [
      ...lines,
      'warning: found orphan services (old, older): --remove-orphans removes them',
    ]);
    t.strictSame(await reports('up -d --remove-orphans'), [
      ' Service old  Removed',
      ' Service older  Removed',
      ...lines,
    ]);
    t.strictSame(await api.keys('StackService'), ['shop/debug', 'shop/web']);
    await reports('stop');
    t.strictSame(await reports('start'), lines);

    const server = addMachine('server');
    copyFileSync(api.kubeconfig, server.kubeconfig);
    await reports('stop');
    t.strictSame(
      await reports(`up -d --state-dir ${server.root}`),
      [lines[0]?.replace('127.0.0.1', '*'), lines[1]],
      "a machine's ports are not on loopback",
    );
  },
);

void t.test(
  'compose up --detach fails if a service fails, and --wait waits for healthy services until its timeout or Ctrl-C',
  async (t) => {
    const { statuses } = await serveProject(t, { bad: {}, slow: {} });
    Object.assign(statuses, { bad: { phase: 'Failed', message: 'no\x07image' }, slow: { phase: 'Running' } });
    t.equal(
      await failure('compose up -d bad'),
      ' Service bad  Failed: no image\nflotilla: service bad failed; `compose logs bad` shows its output',
    );
    t.strictSame(await reports('up -d slow'), [' Service slow  Started']);
    const waiting = start('compose up --wait --wait-timeout 600 slow');
    await waiting.printed(/slow {2}Started/);
    t.strictSame(await waiting.pressCtrlC(), { code: 130, stdout: '', stderr: ' Service slow  Started\n' });
    t.match(
      await failure('compose up --wait --wait-timeout 1 slow'),
      /flotilla: timed out waiting for slow$|^timed out waiting for slow$/,
    );
  },
);

void t.test("compose up in the foreground prints the services' logs, and Ctrl-C stops the services", async (t) => {
  const port = await reservePort();
  const { service } = await serveProject(t, {
    db: { attach: false },
    old: {},
    web: { ports: [`127.0.0.1:${port}:53/udp`] },
  });
  await reports('up -d old');
  const up = start('compose up');
  for (const line of [/web-1 .*\n/, /old-1 .*\n/, new RegExp(`web {2}127.0.0.1:${port}`)]) await up.printed(line);
  const { code, stdout, stderr } = await up.pressCtrlC();
  t.strictSame(
    [code, rows(stdout).toSorted()],
    [130, ['Attaching to old-1, web-1', 'old-1  | log follow=true&tailLines=0', 'web-1  | log follow=true']],
  );
  t.match(stderr, /Stopping; press Ctrl-C again to exit immediately\n[^]* Service db {2}Stopped/);
  t.equal((await service('web')).spec.stopped, true);
});

void t.test(
  'compose up takes its exit code from a service only with --exit-code-from or --abort-on-container-*, as Docker Compose does',
  async (t) => {
    const { exit, service } = await serveProject(t, { a: {}, b: {} });
    /**
     * Each case has the flags of `up`, the codes with which services a and then b exit, the expected exit code of `up`,
     * and whether `up` should stop b.
     */
    const cases = [
      ['', [3, 0], 0, false],
      [' --abort-on-container-exit', [3], 3, true],
      [' --abort-on-container-failure', [0, 4], 4, false],
      [' --abort-on-container-failure', [5], 5, true],
      [' --exit-code-from a', [6], 6, true],
      [' --exit-code-from b', [0], 137, true],
      [' --exit-code-from b --abort-on-container-failure', [0, 3], 3, false],
      [' --exit-code-from a --abort-on-container-failure', [0, 4], 4, false],
    ] as const;
    for (const [flags, codes, expected, stopsOther] of cases) {
      const up = start(`compose up${flags}`);
      for (const name of ['a', 'b'])
        for (const line of [`${name}-1 `, `${name}  Started`]) await up.printed(new RegExp(line));
      for (const [index, code] of codes.entries()) {
        await exit(index === 0 ? 'a' : 'b', code);
        await up.printed(new RegExp(`${index === 0 ? 'a' : 'b'}-1 exited with code ${code}\n`));
      }
      const { code, stdout, stderr } = await up.ended;
      t.strictSame(
        [code, (stdout + stderr).match(/exited|Ctrl-C/g)?.length, (await service('b')).spec.stopped === true],
        [expected, codes.length, stopsOther],
        flags,
      );
      await reports('down');
    }
  },
);

void t.test('the exit of a replica that restarts, or that has a running sibling, aborts compose up', async (t) => {
  const { api } = await serveProject(t, { a: { restart: 'always' }, b: { scale: 2 } });
  const crashed = container({ waiting: {} }, { lastState: { terminated: { exitCode: 7 } } });
  const cases = [
    ['--abort-on-container-exit', 'a-p1', crashed],
    ['--exit-code-from a', 'a-p1', crashed],
    ['--abort-on-container-failure', 'b-p2', { phase: 'Failed', ...container({ terminated: { exitCode: 7 } }) }],
  ] as const;
  for (const [flag, name, status] of cases) {
    const up = start(`compose up ${flag}`);
    for (const line of [/a {2}Started/, /b {2}Started/, /a-1 /, /b-2 /]) await up.printed(line);
    await api.setStatus('Pod', { namespace: 'shop', name }, status);
    t.match(await up.ended, { code: 7, stderr: /Aborting on container exit\n[^]*Service b {2}Stopped/ }, flag);
    await reports('down');
  }
});

void t.test('the exit of a dependency or of an unattached service does not abort compose up', async (t) => {
  const { exit } = await serveProject(t, { seed: {}, check: { depends_on: ['seed'] } });
  for (const words of ['check', '--no-attach seed']) {
    const up = start(`compose up --exit-code-from check ${words}`);
    for (const line of [/seed {2}Started/, /check {2}Started/, /check-1 /]) await up.printed(line);
    await exit('seed', 0);
    await up.printed(/seed-1 exited/);
    // A command that has been aborted would stop the service during this one.
    await reports('ps');
    await exit('check', 3);
    t.equal((await up.ended).code, 3, words);
    await reports('down');
  }
});

void t.test('--wait fails if a service has exited, unless another service waits for its completion', async (t) => {
  const { statuses, writeFile } = await serveProject(t, { job: {}, web: {} });
  statuses['job'] = { phase: 'Completed' };
  for (const command of ['up', 'start'])
    t.match(await failure(`compose ${command} --wait`), /service job failed/, command);
  writeFile({ job: {}, web: { depends_on: { job: { condition: 'service_completed_successfully' } } } });
  for (const command of ['up', 'start']) t.match(await flotilla(`compose ${command} --wait`), { code: 0 }, command);
});

void t.test('compose down --volumes keeps a volume that only has the key of a private one as its name', async (t) => {
  const services = { db: { image: 'db', volumes: ['data:/data'] } };
  const { api } = await serveProject(t, services, { volumes: { data: { name: 'data' } } });
  await reports('up -d');
  write('compose.yaml', { services, volumes: { data: {} } });
  await reports('down --volumes');
  t.strictSame(await api.keys('PersistentVolumeClaim'), ['shop/data']);
});

void t.test(
  'compose up in the foreground exits when another command stops its services, and exits with 1 if a service never ran',
  async (t) => {
    const { statuses, exit } = await serveProject(t, { a: {}, never: {} });
    const up = start('compose up a');
    await up.printed(/a {2}Started/);
    await reports('stop');
    t.equal((await up.ended).code, 0);
    statuses['never'] = { phase: 'Failed' };
    const both = start('compose up');
    for (const line of [/never {2}Failed/, /a-1 /, /a {2}Started/]) await both.printed(line);
    await exit('a', 0);
    t.match(await both.ended, { code: 1, stdout: /^(?![^]*never-1 exited)/, stderr: /^(?![^]*flotilla:)/ });
  },
);

void t.test(
  'compose up in the foreground returns when the named services have exited, and leaves their dependencies running',
  async (t) => {
    const { exit } = await serveProject(t, { db: {}, setup: { depends_on: ['db'] } });
    const up = start('compose up setup');
    for (const line of [/setup-1 /, /setup {2}Started/]) await up.printed(line);
    await exit('setup', 0);
    t.match(await up.ended, { code: 0, stderr: /^(?![^]*Stopping)/ });
  },
);

void t.test(
  'compose stop, start and restart act only on services that have been created, and start and restart honor depends_on',
  async (t) => {
    const { started, exit } = await serveProject(t, { ...shop, extra: {} });
    t.strictSame(await reports('stop'), []);
    t.equal(await failure('compose start'), 'there is no service to start: run `compose up`');
    await reports('up -d web cron');
    const startedBy = async (words: string) =>
      started.splice(0) && (await reports(words)) && started.toSorted().join(' ');
    t.strictSame(await reports('stop web'), [' Service web  Stopped', ' Service web  Stopping']);
    await exit('cron', 0);
    t.equal(await startedBy('start'), 'cron web');
    await reports('stop');
    t.equal(await startedBy('start web'), 'db web');
    t.equal(await startedBy('restart db'), 'db web');
    t.equal(await startedBy('restart db --no-deps'), 'db');
    t.equal(await startedBy('restart cron'), 'cron');
    t.equal(await startedBy('restart'), 'cron db web');
  },
);

void t.test('compose down removes services and their Secrets, and deletes volumes only with --volumes', async (t) => {
  write('key', 'secret');
  const services = {
    db: { volumes: ['data:/data'], secrets: ['key'] },
    web: { volumes: ['cache:/cache'], depends_on: ['db'] },
  };
  const { api, writeFile } = await serveProject(
    t,
    { ...services, old: {} },
    { volumes: { data: {}, cache: {}, spare: {} }, secrets: { key: { file: 'key' } } },
  );
  const left = async () => [
    await api.keys('StackService'),
    (await api.keys('PersistentVolumeClaim'))
      .map((key) => /data|cache|spare/.exec(key)?.[0])
      .filter((name) => name !== 'spare'),
    (await api.keys('Secret')).length,
  ];
  await reports('up -d');
  writeFile(services);
  t.match(await reports('down web -v'), [' Service web  Removed', /^ Volume \S*cache {2}Removed$/]);
  t.strictSame(await left(), [['shop/db', 'shop/old'], ['data'], 1]);
  t.strictSame(await reports('down'), [' Service db  Removed']);
  t.strictSame(await left(), [['shop/old'], ['data'], 0]);
  await reports('down --remove-orphans');
  await api.put({
    kind: 'Secret',
    metadata: { namespace: 'shop', name: 'stale', labels: { 'compose.flotilla.dev/project': 'shop' } },
  });
  await reports('down --volumes');
  t.strictSame(await left(), [[], [], 0]);
});

void t.test(
  'compose up, down and volumes report dangling anonymous volumes, and only volumes --prune deletes them',
  async (t) => {
    const { api, service } = await serveProject(
      t,
      { db: { volumes: ['data:/data', '/scratch'] } },
      { volumes: { data: {} } },
    );
    const anonymous = (name: string) => ({
      kind: 'PersistentVolumeClaim',
      metadata: {
        name,
        namespace: 'shop',
        labels: { 'compose.flotilla.dev/anonymous': '', 'compose.flotilla.dev/service': 'db' },
        annotations: { 'compose.flotilla.dev/target': '/scratch' },
      },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
    });
    const note = 'kept that no service will use again: see `compose volumes`, and its flag --prune';
    await api.put(anonymous('a'));
    t.strictSame(await reports('up -d'), [' Service db  Started', `1 anonymous volume is ${note}`]);
    await api.put(anonymous('b'), anonymous('c'));
    const { spec } = await service('db');
    await api.setStatus(
      'StackService',
      { namespace: 'shop', name: 'db' },
      {
        currentSpec: spec,
        anonymousVolumes: [{ claim: 'c', target: '/scratch', slot: '1', volumesId: spec.task.retention?.volumesId }],
      },
    );
    const table = async () =>
      rows((await output('compose volumes')).replaceAll(/20\d\d-\S+Z/g, 'TIME').replace(/\S*data/, 'data')).toSorted();
    t.strictSame(await table(), [
      'CLAIM | ANONYMOUS VOLUME OF | STATUS | CREATED',
      'a | db:/scratch | dangling | TIME',
      'b | db:/scratch | dangling | TIME',
      'c | db:/scratch | in use | TIME',
      'data | in use | TIME',
    ]);
    t.match(await reports('down -v'), [
      ' Service db  Removed',
      ' Volume c  Removed',
      /data {2}Removed/,
      `2 anonymous volumes are ${note}`,
    ]);
    await reports('up -d');
    await reports('down');
    t.strictSame(await reports('volumes --prune'), [' Volume a  Removed', ' Volume b  Removed']);
    t.strictSame((await table()).slice(1), ['data | unused | TIME']);
    t.match(await output('compose volumes -q'), /^\S*data\n$/);
  },
);

void t.test(
  'withBindablePorts never replaces a privileged port with a port that the project already publishes',
  async (t) => {
    const cases = [
      [['80:1', '443:2'], ['80', '443'], 0],
      [['80:1', '8080:2'], ['18080', '8080'], 1],
      [['80:1', '8080:2', '18080:3'], ['28080', '8080', '18080'], 1],
      [['127.0.0.1:80:1'], ['8080'], 0],
    ] as const;
    for (const [ports, published, warningCount] of cases) {
      const cwd = t.testdir({ 'compose.yaml': JSON.stringify({ services: { web: { image: 'i', ports } } }) });
      const warnings: string[] = [];
      const warn = (line: string): void => void warnings.push(line);
      const project = loadProject({ cwd, env: {}, name: 'shop', warn });
      const { services } = await withBindablePorts(project, warn, async (port) => (port < 1024 ? port + 8000 : port));
      const numbers = services['web']?.ports?.map((port) => port.published);
      t.strictSame([numbers, warnings.length], [published, warningCount], ports.join());
    }
  },
);

void t.test(
  'withBindablePorts rejects a privileged port of a service with network_mode host, where the port cannot be replaced',
  async (t) => {
    const fit = (port: string) => {
      const services = { web: { image: 'i', network_mode: 'host', ports: [port] } };
      const cwd = t.testdir({ 'compose.yaml': JSON.stringify({ services }) });
      const project = loadProject({ cwd, env: {}, name: 'shop', warn: t.fail });
      return withBindablePorts(project, t.fail, async (number) => (number < 1024 ? number + 8000 : number));
    };
    await t.rejects(fit('8080:80'), /port 80 of service web needs root, and can't be moved/);
    await t.resolves(fit('80:8080'));
  },
);

void t.test('compose up changes no service if an image cannot be pulled', async (t) => {
  const { writeFile, absentImages, started, service } = await serveProject(t, { a: {}, b: {}, orphan: {} });
  await output('compose up -d');
  absentImages.push('typo');
  writeFile({ a: { image: 'a:2' }, b: { image: 'typo' } });
  t.match(await failure('compose up -d --remove-orphans'), 'failed to pull typo, so no service was changed');
  writeFile({ a: { pre_start: [{ image: 'typo', command: 'true' }] } });
  t.match(await failure('compose up -d --force-recreate'), 'failed to pull typo');
  absentImages.push('a:1');
  writeFile({ a: { command: 'changed' } });
  t.match(await failure('compose up -d'), 'failed to pull a:1', 'the tag of the running image is gone');
  t.strictSame(started, ['a', 'b', 'orphan']);
  await service('orphan');
});

void t.test('compose up changes no existing service if a quota or the scheduler refuses the pulling pod', async (t) => {
  const { api, writeFile, started } = await serveProject(t, { a: {} });
  const creation = 'POST /api/v1/namespaces/shop/pods';
  api.routes.set(creation, refuse(403, 'Forbidden', 'exceeded quota'));
  await output('compose up -d');
  await output('compose up -d');
  writeFile({ a: { image: 'a:2' } });
  t.match(await failure('compose up -d'), /no service was changed: exceeded quota\n.*compose stop/);
  const conditions = [{ type: 'PodScheduled', status: 'False', message: 'Too many pods' }];
  api.routes.set(creation, pod('pull', { metadata: { namespace: 'shop' }, status: { conditions } }));
  t.match(await failure('compose up -d'), 'no service was changed: Too many pods');
  t.strictSame(started, ['a']);
});

for (const user of ['an administrator', 'a tenant']) {
  void t.test(
    `compose up by ${user} pulls a new image on every live node that has a replica of the service`,
    async (t) => {
      const { api, writeFile } = await serveProject(t, { a: {} });
      await output('compose up -d');
      const metadata = { namespace: 'shop', labels: { [serviceLabel]: 'a' } };
      const items = [];
      for (const [nodeName, ofNode, ofPod, ofContainers] of [
        ['healthy', 'True', 'True', 'True'],
        ['unhealthy', 'True', 'False', 'False'],
        ['dead', 'Unknown', 'False', 'True'],
      ] as const) {
        const conditions = [
          { type: 'Ready', status: ofPod },
          { type: 'ContainersReady', status: ofContainers },
        ];
        await api.put(pod(nodeName, { metadata, spec: { nodeName }, status: { phase: 'Running', conditions } }));
        items.push({ metadata: { name: nodeName }, status: { conditions: [{ type: 'Ready', status: ofNode }] } });
      }
      api.routes.set('/api/v1/nodes', user === 'a tenant' ? refuse(403, 'Forbidden', 'no') : { metadata: {}, items });
      writeFile({ a: { image: 'a:2' } });
      await output('compose up -d');
      t.strictSame(
        JSON.stringify(api.requests)
          .match(/(?<="nodeName":")\w+/g)
          ?.sort(),
        ['healthy', 'unhealthy'],
      );
    },
  );
}
