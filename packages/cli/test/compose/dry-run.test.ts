/** Tests that `flotilla compose --dry-run` changes nothing, and reports what the real command then does. */
import { failure, flotilla, output } from '../support/flotilla.ts';
import { readdirSync } from 'node:fs';
import { pods, sharedVolumeLabel } from '@flotilla/api';
import t, { type Test } from 'tap';
import { type TestApi, pod } from '../support/api.ts';
import { serveProject } from '../support/compose.ts';
import { emptyHome, home, write } from '../support/home.ts';

t.afterEach(emptyHome);

async function run(words: string): Promise<readonly string[]> {
  const { code, stderr } = await flotilla(`compose ${words}`);
  if (code !== 0) throw new Error(stderr);
  return stderr.split('\n').filter((line) => line.startsWith(' '));
}

const normalize = (lines: readonly string[]): string =>
  lines
    .map((line) => line.replace(/^ \w+ | (?= )| \(dry run\)$/g, ''))
    .filter((line) => !/(Stopp|Build|Pull|Push)ing$|Running pre_stop/.test(line))
    .sort()
    .join(', ');

/** Returns the progress of a dry run, and checks that it has sent no write and created no file. */
async function preview(t: Test, words: string, api?: TestApi): Promise<string> {
  const observe = () => [readdirSync(home, { recursive: true }), api?.requests.filter((one) => one.method !== 'GET')];
  const before = observe();
  const lines = await run(`${words} --dry-run`);
  t.strictSame(observe(), before, `${words} changes nothing`);
  t.ok(lines.every((line) => line.endsWith(' (dry run)')));
  return normalize(lines);
}

void t.test(
  'a dry run needs no cluster, and creates neither a cluster, an image store nor a bind source',
  async (t) => {
    const web = { build: '.', image: 'web', volumes: ['./new:/new', 'data:/data'] };
    write('compose.yaml', { services: { web, db: { image: 'db' } }, volumes: { data: {} } });
    t.equal(await preview(t, 'create db'), 'db Created, db Pulled');
    t.equal(await preview(t, 'up web'), 'data Created, web Built, web Created, web Started');
    t.equal(await preview(t, 'build --push web'), 'web Built, web Pushed');
    t.equal(await preview(t, 'pull db'), 'db Pulled');
    t.equal(await preview(t, 'down -v --rmi all'), '');
    t.match(await failure('compose --dry-run push web'), 'there is no image web');
    t.match(await failure('compose --dry-run up db --pull never'), 'pull policy is never');
  },
);

void t.test('a dry run of up, start, restart or scale names the services that would change', async (t) => {
  const web = { depends_on: { db: { condition: 'service_started', restart: true } } };
  const more = { volumes: { data: { external: true } } };
  const { api, writeFile, started } = await serveProject(t, { db: {}, web, idle: {}, same: {}, old: {} }, more);
  await run('up -d');
  await run('stop idle');
  t.equal(await preview(t, 'start', api), 'idle Started');
  t.equal(await preview(t, 'pause db idle', api), 'db Paused');
  t.equal(await preview(t, 'commit db copy', api), 'db Committed');
  t.equal(await preview(t, 'logs', api), '');
  t.equal(await preview(t, 'restart db', api), 'db Restarted, web Restarted');
  t.equal(await preview(t, 'scale same=3', api), 'same Scaled from 1 to 3');
  t.match(await preview(t, 'up same --pull always', api), 'same Recreated if its image changes');
  writeFile({ db: { image: 'db:2' }, web, idle: {}, same: {} });
  t.equal(
    await preview(t, 'up --remove-orphans', api),
    'db Recreated, db Started, db:2 Pulled if missing, idle Started, old Removed, same Unchanged, web Restarted',
  );
  started.length = 0;
  await run('up -d --remove-orphans');
  t.strictSame(started.toSorted(), ['db', 'idle', 'web']);
  writeFile({ db: { volumes: ['data:/data'] } });
  t.equal(await failure('compose --progress quiet --dry-run up'), await failure('compose up'));
});

for (const [words, expected] of Object.entries({
  'down -v': 'both Removed, db Removed, own Removed, scratch Removed, web Removed',
  'down -v db': 'both Kept: it is still in use, db Removed, own Removed, scratch Removed',
  'rm -fsv db': 'db Removed, db Stopped, scratch Removed',
  down: 'db Removed, web Removed',
  stop: 'db Stopped, web Stopped',
  'kill -s HUP web': 'web Sent HUP',
}))
  void t.test(`a dry run of ${words} reports what the real command does`, async (t) => {
    const db = { volumes: ['own:/own', 'both:/both', 'link:/link'], pre_stop: [{ command: 'true' }] };
    const volumes = { own: {}, both: {}, link: {} };
    const { api, service, executions } = await serveProject(t, { db, web: { volumes: ['both:/b'] } }, { volumes });
    const claim = (name: string, labels: object) => ({
      kind: 'PersistentVolumeClaim',
      metadata: { namespace: 'shop', name, labels },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
    });
    await run('up -d web');
    await api.put(
      claim('link', { ...(await service('web')).metadata.labels, [sharedVolumeLabel]: 'other' }),
      ...['scratch', 'dangling'].map((name) => claim(name, { 'compose.flotilla.dev/anonymous': 'true' })),
    );
    await run('up -d');
    const { spec } = await service('db');
    const anonymousVolumes = [{ claim: 'scratch', target: '/s', slot: '1', volumesId: spec.task.retention?.volumesId }];
    await api.setStatus('StackService', { namespace: 'shop', name: 'db' }, { currentSpec: spec, anonymousVolumes });
    t.equal(await preview(t, words, api), expected);
    t.strictSame(executions, []);
    t.equal(normalize(await run(words)), expected);
  });

void t.test('--dry-run refuses the commands and flags that have no preview', async (t) => {
  for (const words of ['run a', 'exec a b', 'cp a:b c', 'export a', 'watch', 'config -o a', 'wait a --down-project'])
    t.match(await failure(`compose --dry-run ${words}`), /has no preview.*Nothing was done/, words);
});

void t.test('code that ignores --dry-run can neither write to the API nor connect to a container', async (t) => {
  const { withSession } = await import('../../dist/compose/session/open-session.js');
  const { api } = await serveProject(t, { web: {} });
  await api.put(pod('a'));
  const [at, { env }] = [{ namespace: 'default', name: 'a' }, process];
  const context = { signal: new AbortController().signal, report: () => undefined, print: () => undefined };
  const clusterRequest = {
    ...context,
    command: 'up',
    flags: { env, stateDir: '.flotilla', kubeconfig: api.kubeconfig },
    isDryRun: true,
  };
  await withSession(
    { ...context, clusterRequest, env, services: [], confirm: async () => false, projectFlags: {} },
    async (session) => {
      const [resource, refusal] = [session.api.resource(pods), { code: 'COMPOSE_UNSUPPORTED' }];
      const object = await resource.get(at);
      for (const verb of ['create', 'update', 'apply'] as const) await t.rejects(resource[verb](object), refusal);
      await t.rejects(resource.delete(at), refusal);
      t.throws(() => session.access.server, refusal);
    },
  );
  t.equal(await output('compose --dry-run ps'), await output('compose ps'));
});
