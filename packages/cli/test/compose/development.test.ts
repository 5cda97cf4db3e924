/** Tests `flotilla compose build` and `flotilla compose watch`, and the image builds of `compose up`. */
import { until } from '@flotilla/base/test/support/until';
import { failure, flotilla, output, start } from '../support/flotilla.ts';
import { execFileSync } from 'node:child_process';
import { chmodSync, mkdirSync, renameSync, rmSync, symlinkSync } from 'node:fs';
import type { BuildRequest } from '@flotilla/oci/build';
import t from 'tap';
import { type Execution, serveProject } from '../support/compose.ts';
import { emptyHome, home, project, write } from '../support/home.ts';

const { build } = await import('@flotilla/compose/commands/images/build');

t.afterEach(emptyHome);

const store = `--image-dir ${home}/images`;

/**
 * Runs `compose build` with a fake builder that prints `lines`, and then fails if the last line is `error`. Returns the
 * build requests and the printed lines.
 */
async function buildWith(file: object, { services = [] as string[], lines = [] as string[], ...flags }) {
  write('compose.yaml', file);
  const [requests, said]: [unknown[], string[]] = [[], []];
  const invocation = {
    projectFlags: {},
    services,
    env: { FROM_ENV: 'env' },
    report: (line: string) => said.push(line),
    print: (line: string) => said.push(`printed ${line}`),
  };
  const images = {
    idOf: async () => 'sha256:1',
    async build(request: BuildRequest, report: (line: string) => void) {
      requests.push(JSON.parse(JSON.stringify(request)));
      for (const line of lines) report(line);
      if (lines.at(-1) === 'error') throw new Error('the step has failed');
      return { id: 'sha256:1' };
    },
  };
  await build(invocation as never, flags, images).catch((error: Error) => said.push(error.message));
  return { requests, said };
}

void t.test(
  "compose build passes each service's build settings to the builder, and command-line flags override those settings",
  async (t) => {
    const settings = {
      context: 'app',
      dockerfile: 'dev.df',
      target: 'dev',
      tags: ['extra'],
      labels: { a: 'b' },
      args: { A: 'file', B: 'file', UNSET: null },
      secrets: ['key', { source: 'key', target: 'other' }],
      no_cache: true,
      pull: true,
    };
    const file = {
      services: {
        web: { build: settings, depends_on: ['base'] },
        base: { build: { dockerfile_inline: 'FROM scratch', target: '' } },
        db: { image: 'db' },
      },
      secrets: { key: { environment: 'FROM_ENV' } },
    };
    const secret = { type: 'Buffer', data: [...Buffer.from('env')] };
    const web = await buildWith(file, {
      services: ['web'],
      buildArg: ['B=x=y', 'FROM_ENV', 'ABSENT'],
      lines: ['step'],
    });
    t.strictSame(web.requests, [
      {
        context: `${project}/app`,
        dockerfile: `${project}/app/dev.df`,
        tags: ['shop-web', 'extra'],
        target: 'dev',
        args: { A: 'file', B: 'x=y', FROM_ENV: 'env' },
        labels: { a: 'b' },
        secrets: { key: secret, other: secret },
        noCache: true,
        pull: true,
      },
    ]);
    t.strictSame(web.said, [' Image shop-web  Building', 'printed step', ' Image shop-web  Built']);
    const base = { context: project, dockerfileText: 'FROM scratch', tags: ['shop-base'], args: {}, secrets: {} };
    t.strictSame((await buildWith(file, { services: ['web'], withDependencies: true })).requests[0], base);
    t.strictSame((await buildWith(file, { services: ['base'], cache: false, pull: true })).requests, [
      { ...base, noCache: true, pull: true },
    ]);
    t.strictSame((await buildWith(file, { services: ['db'] })).said, ['warning: no service has a build section']);
    t.match(
      (await buildWith({ services: { web: { build: 'https://example.com/a.git' } } }, {})).said.at(-1),
      "service web: can't build from https://example.com/a.git; clone it",
    );
  },
);

void t.test('compose build --quiet prints only warnings, and the last 50 lines of a failed step', async (t) => {
  const quietly = async (...lines: string[]) =>
    (await buildWith({ services: { web: { build: '.' } } }, { quiet: true, lines })).said;
  t.strictSame(await quietly('step', 'WARNING: old'), ['WARNING: old']);
  t.strictSame(await quietly('earlier', '', 'RUN false', 'error'), ['RUN false', 'error', 'the step has failed']);
  const numbers = Array.from({ length: 60 }, (_, index) => String(index));
  t.strictSame(await quietly(...numbers, 'error'), [...numbers.slice(11), 'error', 'the step has failed']);
});

void t.test("the steps of a build go to standard output, unless that belongs to compose run's program", async (t) => {
  await serveProject(t, { db: { build: '.' }, web: { build: '.', depends_on: ['db'] } });
  write('Dockerfile', 'FROM scratch\nLABEL a=b');
  t.match(await output(`compose up -d ${store} db`), 'naming to');
  t.match(await flotilla(`compose run -d --build --name job ${store} web`), { stdout: /^job\n$/, stderr: 'naming to' });
});

void t.test('compose up builds missing images, and recreates every service whose image has changed', async (t) => {
  const { started, writeFile } = await serveProject(t, { web: { build: '.' }, worker: { image: 'shop-web' }, db: {} });
  const dockerfile = (version: number) => write('Dockerfile', `FROM scratch\nLABEL version=${version}`);
  const up = async (flags = '') => [
    (await flotilla(`compose up -d ${store}${flags}`)).stderr.includes('Image shop-web  Built'),
    started.splice(0).sort().join(' '),
  ];
  dockerfile(1);
  t.strictSame(await up(' --no-build'), [false, 'db web worker']);
  t.strictSame(await up(), [true, 'web worker']);
  dockerfile(2);
  t.strictSame(await up(), [false, '']);
  t.strictSame(await up(' --build --quiet-build'), [false, 'web worker']);
  dockerfile(3);
  await output(`compose build ${store}`);
  t.strictSame(await up(' worker'), [false, 'worker']);
  writeFile({ web: { build: '.', pull_policy: 'build' } });
  t.strictSame(await up(), [true, 'web']);
  write('Dockerfile', 'WHAT');
  t.match(await failure(`compose build ${store}`), 'WHAT');
});

/**
 * Formats an executed command as text. If its standard input is a tar archive, each entry is appended as `MODE NAME`.
 */
function describe({ command, input }: Execution): string {
  if (input.length === 0) return command.join(' ');
  const entries = execFileSync('tar', ['-tvf', '-'], { input, encoding: 'utf8' }).trim().split('\n');
  return [
    command.join(' '),
    ...entries
      .map((line) => `${line.slice(0, 4)} ${/ (app\S*(?: -> .*)?)$/.exec(line)?.[1]?.replace(/\/$/, '')}`)
      .sort(),
  ].join(', ');
}

/** Writes a file atomically, by a rename, so that a file watcher reports only one change. */
const save = (path: string, text = 'new'): void => renameSync(write(`${home}/draft`, text), path);
const untar = 'tar -xmf - -C /';

void t.test('compose watch copies changed files into each replica, except for ignored files', async (t) => {
  const rule = {
    action: 'sync',
    path: 'src',
    target: '/app',
    initial_sync: true,
    ignore: ['*.log', 'vendor', '!vendor/kept'],
  };
  const { executions } = await serveProject(t, { web: { scale: 2, develop: { watch: [rule] } }, db: {} });
  const temporary = [
    '.git/HEAD',
    '.flotilla/x',
    '.local/state/flotilla/x',
    'a~',
    '.a.swp',
    '4913',
    '.#a',
    '#a#',
    'a___jb_tmp___',
    '.idea/x',
  ];
  for (const name of ['main.js', 'debug.log', 'vendor/other', 'vendor/kept', ...temporary]) write(`src/${name}`);
  chmodSync('src/main.js', 0o640);
  symlinkSync('main.js', 'src/link');
  const watch = start(`compose watch ${store}`);
  await watch.printed(/Watching for changes; press Ctrl-C to stop\n Service web {2}Synced \d+ paths\n/);
  const first = `${untar}, -rw- app/main.js, -rwx app/vendor/kept, drwx app/.local, drwx app/.local/state, drwx app/vendor, lrwx app/link -> main.js`;
  t.strictSame(
    executions.splice(0).map((one) => [one.pod, describe(one)]),
    [
      ['web-p1', first],
      ['web-p2', first],
    ],
  );
  rmSync('src/vendor/kept');
  await watch.printed(/Synced 1 path\n/);
  t.strictSame(executions.map(describe), ['rm -rf -- /app/vendor/kept', 'rm -rf -- /app/vendor/kept']);
  t.hasStrict(await watch.pressCtrlC(), { code: 0, stdout: '' });
});

void t.test("compose watch runs a sync+exec rule's command, and keeps watching after a sync fails", async (t) => {
  const exec = { command: 'reload', working_dir: '/app', environment: { A: 'b', HOME: null } };
  const cluster = await serveProject(t, {
    web: { develop: { watch: [{ action: 'sync+exec', path: 'src', target: '/app', include: ['*.js'], exec }] } },
  });
  write('src/old.js');
  const watch = start(`compose watch --no-up ${store}`);
  await watch.printed(/Watching/);
  save('src/a.js');
  await watch.printed(/warning: service web is not running: nothing is synced\n/);
  await output('compose up -d');
  cluster.exitCode = 2;
  save('src/b.js');
  await watch.printed(/warning: tar in service web exited with 2\n/);
  Object.assign(cluster, { exitCode: 0 }).executions.length = 0;
  save('src/notes.txt');
  save('src/c.js');
  await watch.printed(/Synced 1 path/);
  t.match(cluster.executions.map(describe), [
    /, -rwx app\/c\.js$/,
    new RegExp(`^sh -c cd .* /app sh -c export .* A=b sh -c export .* HOME=${home} reload$`),
  ]);
  await watch.pressCtrlC();
});

void t.test(
  'compose watch syncs files and restarts a service, or rebuilds it if the runtime would lose the files on a restart',
  async (t) => {
    const watching = (action: string, path: string) => ({ action, path, target: '/app' });
    const services = {
      web: {
        build: 'web',
        develop: { watch: [watching('sync+restart', 'web/conf'), watching('rebuild', 'web/deps')] },
      },
      db: { develop: { watch: [watching('sync+restart', 'db')] } },
      cron: { develop: { watch: [watching('restart', 'cron')] } },
    };
    const cluster = await serveProject(t, services);
    write('web/Dockerfile', 'FROM scratch\nCOPY . /app');
    write('web/.dockerignore', 'conf/secret\n');
    for (const directory of ['web/conf', 'web/deps', 'db', 'cron']) mkdirSync(directory);
    const up = start(`compose up --watch ${store}`);
    await up.printed(/Watching/);
    /**
     * Changes the given files and waits for a service to start. Returns the started services, the number of builds, and
     * the commands that were run in pods.
     */
    const change = async (...paths: readonly string[]) => {
      for (const list of [cluster.started, cluster.executions]) list.length = 0;
      up.output.stderr = '';
      for (const path of paths) save(path);
      await until(() => cluster.started.length > 0 && up.output.stderr.includes('Started'));
      return [
        cluster.started.join(),
        up.output.stderr.match(/ Built\n/g)?.length ?? 0,
        ...cluster.executions.map(describe),
      ];
    };
    cluster.runtime = 'containerd';
    t.strictSame(await change('web/conf/secret', 'web/conf/a'), ['web', 0, `${untar}, -rwx app/a`]);
    t.strictSame(await change('web/conf/b'), ['web', 1]);
    t.strictSame(await change('web/deps/a'), ['web', 1]);
    t.strictSame(await change('db/a'), ['db', 0, `${untar}, -rwx app/a`]);
    t.strictSame(await change('db/b'), ['db', 0]);
    t.match(up.output.stderr, 'warning: service db has no build, and restarts without the changed files\n');
    t.strictSame(await change('cron/a'), ['cron', 0]);
    t.notMatch(up.output.stderr, 'warning');
    t.equal((await up.pressCtrlC()).code, 130);
  },
);

void t.test('compose watch honors the deprecated x-initialSync, with a warning', async (t) => {
  const rule = { action: 'sync', path: 'src', target: '/app', 'x-initialSync': true };
  await serveProject(t, { web: { develop: { watch: [rule] } } });
  write('src/main.js');
  const watch = start(`compose watch ${store}`);
  await watch.printed(/Synced/);
  t.match((await watch.pressCtrlC()).stderr, 'x-initialSync is deprecated');
});

void t.test('a file that is saved while the services start is synced afterwards', async (t) => {
  const web = { develop: { watch: [{ action: 'sync', path: 'src', target: '/app' }] } };
  const { api, statuses } = await serveProject(t, { web, db: {} });
  statuses['db'] = { phase: 'Starting' };
  write('src/old.js');
  for (const [index, command] of ['up --watch', 'watch'].entries()) {
    const watch = start(`compose ${command} ${store}`);
    await watch.printed(/db +Starting/);
    save(`src/${index}.js`);
    await api.setStatus('StackService', { namespace: 'shop', name: 'db' }, { phase: 'Ready' });
    await t.resolves(watch.printed(/Synced 1 path/));
    await watch.pressCtrlC();
  }
});
