/** Tests `flotilla image` with a temporary image store, and the restart of workloads after a build. */
import { failure, flotilla, output, rows, start } from '../support/flotilla.ts';
import { once } from 'node:events';
import { readFileSync, statSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { deployments, pods } from '@flotilla/api';
import t from 'tap';
import { pod, serveApi, workload } from '../support/api.ts';
import { addCluster, addMachine, markUp } from '../support/clusters.ts';
import { emptyHome, home, write } from '../support/home.ts';

const { clustersWithImage, createBuildRequest } = await import('../../dist/image/image-build.js');
const { restartImageUsers } = await import('../../dist/image/image-rollout.js');
const { publishImages, withRegistries } = await import('../../dist/image/image.js');

t.beforeEach(() => void write('Dockerfile', 'FROM scratch\nCOPY Dockerfile /'));
t.afterEach(emptyHome);

const library = 'docker.io/library';
const image = (words: string, store = 'a'): string => `image ${words} --image-dir ${home}/${store}`;
const listed = async (store?: string) =>
  rows(await output(image('ls', store)))
    .slice(1)
    .map((row) => row.split(' ')[0]?.replace(`${library}/`, ''));

void t.test('the image subcommands build, tag, save, load, list and remove an image', async (t) => {
  const built = await output(image('build . -t web:1 -t app'));
  t.match(built, new RegExp(`\nbuilt ${library}/web:1\nbuilt ${library}/app:latest\n$`));
  t.equal(await output(image('tag app copy:2')), `tagged ${library}/copy:2\n`);
  const id = /writing image sha256:(\w{12})/.exec(built)?.[1];
  t.strictSame(rows(await output(image('ls'))), [
    'IMAGE | ID | SIZE | IN USE',
    ...['app:latest', 'copy:2', 'web:1'].map((name) => `${library}/${name} | ${id} | 0.0 MB | no`),
  ]);
  t.equal(await output(image('save web:1 copy:2 -o web.tar')), '');
  t.equal(statSync('web.tar').mode & 0o777, 0o600);
  const loaded = `loaded ${library}/web:1\nloaded ${library}/copy:2\n`;
  t.equal(await output(image('load web.tar', 'b')), loaded);
  t.equal(await output(image('load -', 'c'), { piped: readFileSync('web.tar') }), loaded);
  t.equal(await failure(image('load -'), { typed: '' }), 'pipe an archive into this command');
  t.match(await failure(image('load absent.tar')), 'absent.tar');
  t.equal(await failure(image('rm x app y')), 'there is no image x, y');
  t.equal(await output(image('rm app copy:2')), 'removed app\nremoved copy:2\n');
  t.strictSame(await listed(), ['web:1']);
});

void t.test('image prune removes untagged images, and with --all also unused tagged images', async (t) => {
  t.notMatch(await output(image('build . -f -'), { piped: 'FROM scratch\nLABEL a=b' }), /^built |latest/m);
  write('data', 'x'.repeat(1_500_000));
  t.match(
    await output(image(`build . -t app -f ${write('other.df', 'FROM scratch\nCOPY data /')}`)),
    /\npods pull the tag latest from a registry by default: use another tag, or imagePullPolicy: IfNotPresent\n$/,
  );
  t.match(await listed(), [/./, /./]);
  t.match(
    await output(image('prune')),
    /^removed \S*sha256:\w+\nemptied the build cache, and freed 0\.0 MB of layers\n$/,
  );
  t.strictSame(await listed(), ['app:latest']);
  t.match(await failure(image('prune --all')), /built or loaded images .*app:latest\): confirm with --yes$/);
  t.match(
    await output(image('prune --all --yes')),
    new RegExp(`^removed ${library}/app:latest\n(.*\n)?emptied the build cache, and freed 1\\.5 MB of layers\n$`),
  );
  t.strictSame(await listed(), []);
});

void t.test(
  'image build uses a local base image unless --pull is given, and an interrupted pull, push or build exits with an error',
  async (t) => {
    await output(image('build . -t 127.0.0.1:1/base'));
    write('Dockerfile', 'FROM 127.0.0.1:1/base\nLABEL a=b');
    await output(image('build . -t app:1'));
    const server = createServer().listen(0, '127.0.0.1');
    t.teardown(() => void server.close());
    await once(server, 'listening');
    const remote = `127.0.0.1:${(server.address() as AddressInfo).port}/base`;
    await output(image(`tag app:1 ${remote}`));
    write('Dockerfile', `FROM ${remote}`);
    for (const [words, code] of [
      [`pull ${remote}`, 130],
      [`push ${remote}`, 130],
      ['build . --pull', 1],
    ] as const) {
      const command = start(image(words));
      const [socket] = (await once(server, 'connection')) as [NodeJS.Socket];
      socket.resume().on('error', () => undefined);
      t.equal((await command.pressCtrlC()).code, code, `an interrupted ${words} is no success`);
    }
  },
);

void t.test(
  "image build --quiet prints only the image's ID, and --iidfile holds no ID after a failed build",
  async (t) => {
    const printed = await output(image('build . -q --load --iidfile id'));
    t.match(printed, /^sha256:\w{64}\n$/);
    t.equal(readFileSync('id', 'utf8'), printed.trim());
    t.equal(await output(image('build . --progress none')), '');
    t.match(await output(image('build . --progress plain')), /^#1 /);
    write('Dockerfile', 'FROM scratch\nCOPY absent /');
    await failure(image('build . --iidfile id'));
    t.throws(() => statSync('id'), { code: 'ENOENT' });
  },
);

void t.test('image build interprets --build-arg, --label and --secret as Docker does', async (t) => {
  const request = (flags: object) =>
    createBuildRequest('dir', { stateDir: '', cache: true, ...flags }, { SET: 'variable', key: 'named' });
  t.hasStrict(await request({ target: 'dev' }), { context: 'dir', target: 'dev', noCache: false });
  const { args, labels, noCache, tags, secrets } = await request({
    buildArg: ['A=b=c\nd', 'SET', 'UNSET', 'EMPTY='],
    label: ['a=b', 'SET'],
    cache: false,
  });
  t.strictSame(
    [args, labels, noCache, tags, secrets],
    [{ A: 'b=c\nd', SET: 'variable', EMPTY: '' }, { a: 'b', SET: '' }, true, [], {}],
  );
  for (const name of ['key', 'file']) write(name, `file ${name}`);
  const values = {
    'id=key': 'named',
    'id=file': 'file file',
    'id=key,src=file': 'file file',
    'id=key,source=file': 'file file',
    'id=key,type=file': 'file key',
    'id=key,env=SET': 'variable',
    'id=key,type=env,src=SET': 'variable',
  };
  for (const [flag, value] of Object.entries(values))
    t.strictSame(
      (await request({ secret: [flag] })).secrets,
      { [/id=(\w+)/.exec(flag)?.[1] ?? '']: Buffer.from(value) },
      flag,
    );
  const usage = /^--secret: write id=NAME,src=FILE or id=NAME,env=VARIABLE$/;
  const refused = {
    'src=file': usage,
    'id=a,what=b': usage,
    'id=a,type=ssh': usage,
    'id=a,type=env': /^--secret: the variable a is not set$/,
    'id=absent': /^--secret: ENOENT/,
  };
  for (const [flag, message] of Object.entries(refused))
    await t.rejects(request({ secret: [flag] }), { code: 'INVALID_OPTIONS', message }, flag);
  t.match(await flotilla(image('build . --secret src=file')), { code: 1, stderr: /--secret: write/ });
});

void t.test(
  'without --registries, an image command uses the registries file of the selected running cluster',
  async (t) => {
    const registries = (flags: object) =>
      withRegistries({ stateDir: '.flotilla', ...flags }, { env: {} } as never).registries;
    t.equal(registries({}), undefined);
    for (const name of ['a', 'b']) markUp(addCluster(name), { registries: `/${name}.yaml` });
    t.strictSame([{}, { cluster: 'b' }, { registries: '/own' }, { imageDir: '/store' }].map(registries), [
      '/a.yaml',
      '/b.yaml',
      '/own',
      undefined,
    ]);
  },
);

const running = (
  name: string,
  imageID: string,
  { container = 'app', field = 'containerStatuses', metadata = {} } = {},
) =>
  pod(`${name}-${imageID.slice(-3)}`, {
    metadata: { labels: { app: name }, ...metadata },
    status: { [field]: [{ name: container, imageID, image: 'x', ready: true, restartCount: 0 }] },
  });

void t.test(
  'after a build, restartImageUsers restarts only the workloads whose pods run an older image with the same tag',
  async (t) => {
    const { put, client, kubeconfig } = await serveApi(t);
    const using = (image: string, more = {}) => ({
      containers: [
        { name: 'app', image, ...more },
        { name: 'side', image: 'Not A Name' },
      ],
    });
    await put(
      ...['behind', 'current', 'sidecar', 'leaving', 'unstarted'].map((name) =>
        workload('Deployment', name, using('app:1')),
      ),
      workload('Deployment', 'other', using('app:2')),
      workload('Deployment', 'pulling', using('app:1', { imagePullPolicy: 'Always' })),
      workload('StatefulSet', 'db', { ...using('db'), initContainers: [{ name: 'init', image: `${library}/app:1` }] }),
      workload('DaemonSet', 'agent', using('app:1')),
      ...['behind', 'other', 'pulling', 'agent'].map((name) => running(name, 'sha256:old')),
      ...['behind', 'current'].map((name) => running(name, 'app@sha256:new')),
      running('sidecar', 'sha256:old', { container: 'side' }),
      running('db', 'sha256:old', { container: 'init', field: 'initContainerStatuses' }),
      running('leaving', 'sha256:old', { metadata: { finalizers: ['example.com/hold'] } }),
      pod('unstarted', { metadata: { labels: { app: 'unstarted' } } }),
    );
    await client.resource(pods).delete({ namespace: 'default', name: 'leaving-old' });
    const roll = async (isShared: boolean) => {
      const said: string[] = [];
      await restartImageUsers({ id: 'sha256:new', names: [`${library}/app:1`] } as never, {
        kubeconfig,
        isShared,
        report: (line) => said.push(line),
      });
      return said.sort();
    };
    const restarted = ['daemonset default/agent', 'deployment default/behind', 'statefulset default/db'].map(
      (title) => `restarted ${title}`,
    );
    t.strictSame(await roll(false), [
      'WARNING: deployment default/pulling pulls its image from a registry: to use this one, set imagePullPolicy: IfNotPresent',
      ...restarted,
    ]);
    t.match(
      (await client.resource(deployments).get({ namespace: 'default', name: 'behind' })).spec.template.metadata
        .annotations,
      { 'kubectl.kubernetes.io/restartedAt': /^20/ },
    );
    t.strictSame(
      await roll(true),
      [...restarted, 'restarted deployment default/pulling'].sort(),
      'a shared image is used whatever the pull policy',
    );
  },
);

void t.test(
  'a built image is available only to clusters that use its image store, and an image built on a worker is not shared with other machines',
  async (t) => {
    const [local, server, worker] = [markUp(addCluster('a')), addMachine('server'), addMachine('worker')];
    const context = { env: {} } as never;
    const choices = [{ stateDir: '.flotilla' }, { stateDir: worker.root }, { stateDir: worker.root, imageDir: '/own' }];
    t.strictSame(
      [
        ...choices,
        { stateDir: server.root },
        { stateDir: server.root, imageDir: '/own' },
        { stateDir: '.flotilla', imageDir: '/own' },
      ].map((flags) => clustersWithImage(flags, context)),
      [[local.kubeconfig], [], [], [server.kubeconfig], [], []],
    );
    t.strictSame(
      await Promise.all(choices.map((flags) => publishImages(flags, context, { names: ['app'] } as never))),
      [['app'], ['app for this machine only; run this on a server to share it with all machines'], ['app']],
    );
  },
);
