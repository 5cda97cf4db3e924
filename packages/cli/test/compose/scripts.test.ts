/**
 * Tests `flotilla compose ls`, `rm`, `kill`, `pull`, `push` and `cp`, stop timeouts, and `-p` without a compose file.
 */
import { failure, flotilla, output, rows } from '../support/flotilla.ts';
import { once } from 'node:events';
import { createServer } from 'node:net';
import { readFileSync, readdirSync, rmSync, statSync } from 'node:fs';
import { Readable } from 'node:stream';
import t from 'tap';
import { type Pod, encodeDockerOptions, pods } from '@flotilla/api';
import { findNewerImageId } from '@flotilla/compose/project';
import { reservePort } from '@flotilla/wire/test/support/reserve-ports';
import { pack } from 'tar-stream';
import { container, serveProject } from '../support/compose.ts';
import { emptyHome, write } from '../support/home.ts';

const { unpackEntries } = await import('@flotilla/compose/commands/container/cp-entries');
const { writeEntries } = await import('@flotilla/compose/commands/container/cp-local');
const { copiesAsRoot } = await import('@flotilla/compose/commands/container/cp-container');
const { parseCopy } = await import('@flotilla/compose/commands/container/cp');

t.afterEach(emptyHome);

const shop = {
  db: { restart: 'always', volumes: ['data:/data'] },
  web: { depends_on: { db: { condition: 'service_started', restart: true } } },
};
const volumes = { volumes: { data: {} } };

void t.test(
  'compose -p without -f acts on the project stored in the cluster, and ignores the local compose file',
  async (t) => {
    const { api, started, writeFile } = await serveProject(t, shop, volumes);
    await output('compose up -d');
    writeFile({ other: {} });
    t.equal(await output('compose -p shop ps --services'), 'db\nweb\n');
    t.equal(await output('compose -p shop logs web'), 'web-1  | log\n');
    started.length = 0;
    await output('compose -p shop restart db');
    t.strictSame(started.toSorted(), ['db', 'web'], 'the dependencies are known');
    t.match(await flotilla('compose -p shop stop dv'), {
      code: 0,
      stderr: 'warning: project shop has no service dv\n',
    });
    t.match(await failure('compose -p shop -f compose.yaml stop db'), /^no such service: db/);

    rmSync('compose.yaml');
    t.equal(await output('compose ps --services', { env: { COMPOSE_PROJECT_NAME: 'shop' } }), 'db\nweb\n');
    for (const words of ['up', 'run web', 'pull'])
      t.match(await failure(`compose -p shop ${words}`), /^no compose.yaml/);
    await output('compose -p shop down -v web');
    t.strictSame(await api.keys('PersistentVolumeClaim'), ['shop/data'], "another service's volume stays");
    await api.put({
      kind: 'PersistentVolumeClaim',
      metadata: { namespace: 'shop', name: 'external' },
      spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } },
    });
    await output('compose -p shop down -v');
    t.strictSame([await api.keys('StackService'), await api.keys('PersistentVolumeClaim')], [[], ['shop/external']]);
  },
);

void t.test(
  'compose down -v without a compose file keeps a volume that the most recent compose up declared as external',
  async (t) => {
    const { api } = await serveProject(t, shop, volumes);
    await output('compose up -d');
    write('compose.yaml', { services: { db: { image: 'db:1', ...shop.db } }, volumes: { data: { external: true } } });
    await output('compose up -d');
    await output('compose -p shop down -v');
    t.strictSame(await api.keys('PersistentVolumeClaim'), ['shop/data']);
  },
);

void t.test('compose ls lists projects, and compose rm removes stopped services after the user confirms', async (t) => {
  const { api, exit } = await serveProject(t, shop, volumes);
  await output('compose up -d');
  t.equal((await flotilla('compose rm -f')).stderr, 'No stopped containers\n');
  await exit('web', 0);
  t.match(rows(await output('compose ls')), [
    'NAME | STATUS | CONFIG FILES',
    /^shop \| running\(1\) \| \/\S+compose.yaml$/,
  ]);
  t.match(JSON.parse(await output('compose ls -a --format json')), [{ Name: 'shop', Status: 'exited(1), running(1)' }]);
  t.strictSame(
    [await output('compose ls -q --filter name=^sh'), await output('compose ls -q --filter name=x')],
    ['shop\n', ''],
  );
  t.match(await failure('compose ls --filter status=x'), /takes name=PATTERN/);

  for (const piped of ['', 'n\n'])
    t.match((await flotilla('compose rm', { piped })).stderr, /remove web,[^]*Nothing was removed/);
  await output('compose rm', { piped: 'y\n' });
  t.strictSame(await api.keys('StackService'), ['shop/db']);
  await output('compose rm -fsv');
  t.strictSame([await api.keys('StackService'), await api.keys('PersistentVolumeClaim')], [[], ['shop/data']]);
});

void t.test(
  'compose stop, restart and down annotate pods with their --timeout, and compose kill stops a service that would restart',
  async (t) => {
    const { api, service, executions } = await serveProject(t, { db: shop.db }, volumes);
    const timeouts = async (words: string) => {
      await output('compose up -d');
      api.requests.length = 0;
      await output(`compose ${words}`);
      return JSON.stringify(api.requests).match(/(?<=stopTimeoutSeconds\\*":)\d+/g);
    };
    const cases = {
      'stop -t 90': ['90'],
      'restart --timeout 2m': ['120'],
      'down -t 0': ['0'],
      'up -d -t 7': null,
      'up -d --force-recreate -t=7': ['7'],
      'up -d --scale db=0 --timeout 8': ['8'],
      down: null,
      kill: ['0'],
    };
    for (const [words, expected] of Object.entries(cases)) t.strictSame(await timeouts(words), expected, words);
    t.equal((await service('db')).spec.stopped, true);
    t.equal(await timeouts('kill -s HUP'), null);
    t.strictSame(
      executions.map(({ command }) => command),
      [['flotilla.dev/docker', 'signal', 'HUP']],
    );
  },
);

void t.test(
  'compose stop without --timeout removes the stop timeout annotation that an earlier command left on a pod',
  async (t) => {
    const { api } = await serveProject(t, { db: shop.db }, volumes);
    await output('compose up -d');
    const body = { metadata: { annotations: encodeDockerOptions({ init: true, stopTimeoutSeconds: 0 }) } };
    await api.client
      .resource(pods)
      .patch({ namespace: 'shop', name: 'db-p1' }, { type: 'application/merge-patch+json', body });
    api.requests.length = 0;
    await output('compose stop');
    t.match(JSON.stringify(api.requests), /"init\\*":true}/);
  },
);

void t.test("compose stop, kill and down return only when the services' published ports are free", async (t) => {
  const port = await reservePort();
  await serveProject(t, { web: { restart: 'always', ports: [`${port}:80`] } });
  for (const words of ['stop', 'kill', 'down']) {
    await output('compose up -d');
    // This listener simulates a cluster that is slow to close the port. A command that did not wait for that would
    // return while the port is still open.
    const listener = createServer().listen(port, '127.0.0.1');
    await once(listener, 'listening');
    setTimeout(() => listener.close(), 300);
    await output(`compose ${words}`);
    t.equal(listener.listening, false, words);
  }
});

void t.test(
  'compose stop records the ID of the image that a service ran, so that up notices a newer one',
  async (t) => {
    const { api, service } = await serveProject(t, { db: shop.db }, volumes);
    await output('compose up -d');
    await api.setStatus(
      'Pod',
      { namespace: 'shop', name: 'db-p1' },
      container({ running: {} }, { imageID: 'sha256:1' }),
    );
    await output('compose stop');
    const stopped = await service('db');
    const annotations = { ...stopped.metadata.annotations, 'compose.flotilla.dev/pulled-image-id': 'sha256:2' };
    t.equal(
      findNewerImageId({ object: { ...stopped, metadata: { ...stopped.metadata, annotations } }, pods: [] }),
      'sha256:2',
    );
  },
);

void t.test(
  "compose cp runs as the container's user instead of root if root would lack the DAC_OVERRIDE capability",
  async (t) => {
    const cases = [
      ['sandbox', { drop: ['ALL'] }, true],
      ['containerd', {}, true],
      ['containerd', { drop: ['ALL'] }, false],
      ['containerd', { drop: ['DAC_OVERRIDE'] }, false],
      ['containerd', { drop: ['ALL'], add: ['DAC_OVERRIDE'] }, true],
    ] as const;
    for (const [runtime, capabilities, expected] of cases) {
      const status = container({}, { containerID: `${runtime}://1` });
      const pod = { spec: { containers: [{ securityContext: { capabilities } }] }, status } as unknown as Pod;
      t.equal(copiesAsRoot(pod), expected, `${runtime} ${JSON.stringify(capabilities)}`);
    }
  },
);

void t.test(
  'compose pull and push skip the same services as Docker Compose does, and report each failure',
  async (t) => {
    const image = '127.0.0.1:1/app:1';
    await serveProject(t, { own: { build: '.' }, both: { build: '.', image }, never: { pull_policy: 'never' } });
    t.strictSame(await flotilla('compose pull --ignore-buildable'), {
      code: 0,
      stdout: '',
      stderr: ` Service own  Skipped: it has no image to pull\n Image ${image}  Skipped: it can be built\n Image never:1  Skipped: its pull_policy is never\n`,
    });
    t.match(
      await failure('compose push -q'),
      /^ Image \S+ {2}Failed: there is no image .*`compose build both` builds it\nflotilla: failed to push/,
    );
    t.match(await flotilla('compose push --ignore-push-failures'), { code: 0, stderr: /never {2}Skipped/ });
  },
);

void t.test('parseCopy distinguishes SERVICE:PATH from a local path, and requires exactly one of each', async (t) => {
  t.strictSame(parseCopy('db:etc/.', './a:b'), { service: 'db', direction: 'out', local: './a:b', remote: '/etc/.' });
  t.strictSame(parseCopy('-', 'db:/'), { service: 'db', direction: 'in', local: '-', remote: '/' });
  for (const [source = '', destination = ''] of [
    ['a', 'b'],
    ['a:/x', 'b:/x'],
    ['a:', 'b'],
  ])
    t.throws(() => parseCopy(source, destination), { code: 'INVALID_OPTIONS' });
});

type Header = Parameters<ReturnType<typeof pack>['entry']>[0];

async function receive(headers: readonly Header[], { isCut = false } = {}): Promise<void> {
  const archive = pack();
  archive.entry({ name: './', type: 'directory' });
  for (const header of headers) {
    if (header.type) archive.entry({ ...header });
    else archive.entry({ ...header }, 'new');
  }
  archive.finalize();
  const chunks: Buffer[] = [];
  for await (const chunk of archive) chunks.push(chunk as Buffer);
  const bytes = Buffer.concat(chunks).subarray(0, isCut ? -1100 : undefined);
  return writeEntries(
    unpackEntries(Readable.from([bytes]), () => undefined),
    'target',
    { keepsOwners: false },
  );
}

void t.test(
  'compose cp from a container changes no local file if the archive is truncated or tries to escape the destination',
  async (t) => {
    for (const name of ['target/kept', 'target/tree/file', 'outside']) write(name, 'old');
    const kept = { name: './kept' };
    const hostile: readonly (readonly Header[])[] = [
      [{ name: '../outside' }],
      [{ name: 'up', type: 'symlink', linkname: '..' }, { name: 'up/outside' }],
      [{ name: 'twice', type: 'symlink', linkname: '../../../outside' }, { name: 'twice' }],
      [{ name: 'hard', type: 'link', linkname: '../outside' }],
      [{ name: 'tree' }],
    ];
    for (const headers of hostile) await t.rejects(receive([kept, ...headers]), { code: 'COMPOSE_COPY_FAILED' });
    await t.rejects(receive([kept, { name: 'last' }], { isCut: true }), { message: /Unexpected end/ });
    const contents = () => ['target/kept', 'target/tree/file', 'outside'].map((name) => readFileSync(name, 'utf8'));
    t.strictSame(
      [readdirSync('target').sort(), contents()],
      [
        ['kept', 'tree'],
        ['old', 'old', 'old'],
      ],
    );

    await receive([
      { ...kept, mode: 0o4755 },
      { name: 'tree', type: 'directory' },
      { name: 'tree/same', type: 'link', linkname: './kept' },
    ]);
    t.strictSame([contents(), statSync('target/tree/same').mode & 0o7777], [['new', 'old', 'old'], 0o755]);
  },
);
