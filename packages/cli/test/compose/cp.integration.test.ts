/** Tests `flotilla compose cp` with this machine's sh and tar. A directory stands for the container's files. */
import { failure, flotilla, output, start } from '../support/flotilla.ts';
import { execFileSync, spawn } from 'node:child_process';
import { chmodSync, readFileSync, readlinkSync, statSync, symlinkSync, utimesSync } from 'node:fs';
import { pods } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import { onLinux } from '@flotilla/base/test/support/bench';
import t, { type Test } from 'tap';
import { container, endExec, serveProject } from '../support/compose.ts';
import { emptyHome, home, write } from '../support/home.ts';

t.afterEach(emptyHome);

const read = (file: string): string => readFileSync(file, 'utf8');
const [from, to] = [`${home}/from`, `${home}/to`];

async function serveFiles(t: Test, web: object = {}) {
  const cluster = await serveProject(t, { web });
  /** The containers and users with which commands ran. */
  const targets = new Set<string>();
  cluster.onExec = (socket, { pathname, searchParams }) => {
    targets.add(`${pathname.split('/shop/')[1]} ${searchParams.get('fileRights')}`);
    const [program = '', ...args] = searchParams.getAll('command');
    const child = spawn(program, args).on('close', (code) => endExec(socket, code));
    for (const [i, stream] of [child.stdout, child.stderr].entries())
      stream.on('data', (bytes: Buffer) => socket.send(Buffer.concat([Uint8Array.of(i + 1), bytes])));
    // tar may exit before it has read the padding at the end of an archive.
    child.stdin.on('error', () => child.stdin.destroy());
    socket.on('message', (bytes: Buffer) =>
      bytes[0] === 0 ? child.stdin.write(bytes.subarray(1)) : child.stdin.end(),
    );
    socket.on('close', () => child.kill());
  };
  await output('compose up -d');
  for (const name of ['file', 'tree/leaf']) write(`${from}/${name}`, 'new');
  for (const name of ['old', 'clash/file/kept', 'clash/tree']) write(`${to}/${name}`, 'old');
  symlinkSync('file', `${from}/link`);
  symlinkSync('tree', `${from}/tree-link`);
  return Object.assign(cluster, { targets });
}

for (const [direction, source, destination] of [
  ['into', from, `web:${to}`],
  ['out of', `web:${from}`, to],
]) {
  const cp = (what: string, where: string): string => `compose cp ${source}/${what} ${destination}/${where}`;

  void t.test(`compose cp ${direction} a container places files as docker cp does`, onLinux, async (t) => {
    await serveFiles(t);
    for (const [what, where, copy] of [
      ['file', '', 'file'],
      ['file', 'renamed', 'renamed'],
      ['file', 'old', 'old'],
      ['tree', '', 'tree/leaf'],
      ['tree', 'fresh/', 'fresh/leaf'],
      ['tree/.', 'clash', 'clash/leaf'],
      ['tree-link/.', '', 'leaf'],
      ['link -L', 'clash/followed', 'clash/followed'],
    ] as const) {
      await output(cp(what, where));
      t.equal(read(`${to}/${copy}`), 'new', `${what} to ${where}`);
    }
    t.equal(read(`${to}/clash/file/kept`), 'old');
  });

  void t.test(
    `compose cp ${direction} a container keeps links, modes and times, and skips a FIFO`,
    onLinux,
    async (t) => {
      await serveFiles(t);
      write(`${from}/empty`);
      chmodSync(write(`${from}/large`, 'x'.repeat(300_000)), 0o500);
      utimesSync(`${from}/large`, 5, 5);
      execFileSync('mkfifo', [`${from}/pipe`]);
      t.match(await flotilla(cp('.', 'all')), {
        code: 0,
        stderr: /^warning: \S+pipe is left out: .*\n Service web {2}Copied \S+from\/\. to \S+all\n$/,
      });
      t.hasStrict(statSync(`${to}/all/large`), { size: 300_000, mode: 0o100500, mtimeMs: 5_000 });
      await output(cp('link', ''));
      t.strictSame(
        [read(`${to}/all/empty`), readlinkSync(`${to}/all/tree-link`), readlinkSync(`${to}/link`)],
        ['', 'tree', 'file'],
      );
      t.match(await failure(cp('pipe', '')), 'there is nothing to copy');
    },
  );

  void t.test(
    `compose cp ${direction} a container refuses paths that do not fit, and replaces nothing`,
    onLinux,
    async (t) => {
      await serveFiles(t);
      for (const [what, where, problem] of [
        ['none', '', /does not exist in the container|no such file/],
        ['file/', '', /not a directory/],
        ['tree', 'old', /^can't copy a directory to the file \S+old$/],
        ['file', 'none/', /^there is no directory \S+none\/$/],
        ['file', 'none/file', /^there is no directory \S+none( in the container)?$/],
        ['file', 'clash', /^can't replace \S+file with a file/],
        ['tree', 'clash', /^can't replace \S+tree with a directory/],
      ] as const)
        t.match(await failure(cp(what, where)), problem);
      for (const name of ['old', 'clash/file/kept', 'clash/tree']) t.equal(read(`${to}/${name}`), 'old');
    },
  );
}

void t.test(
  'compose cp acts as root, and copies to all replicas and from the first unless --index is set',
  onLinux,
  async (t) => {
    const { targets } = await serveFiles(t, { scale: 2 });
    const [into, outOf] = [`compose cp ${from}/file web:${to}`, `compose cp web:${from}/file ${to}`];
    for (const [line, replicas] of [
      [into, [1, 2]],
      [`${into} --index 2`, [2]],
      [outOf, [1]],
    ] as const) {
      targets.clear();
      await output(line);
      t.strictSame(
        [...targets],
        replicas.map((slot) => `web-p${slot}/app/as/0%3A0 true`),
      );
    }
    t.match(await failure(`${into} --index 3`), /^replica 3 of service web has no container/);
    t.match(await failure(`compose cp - web:${to}`), /^standard input can go to only one replica/);
    await output('compose down');
    t.match(await failure(into), /^service web has no container/);
  },
);

void t.test('compose cp unpacks a piped archive into a directory', onLinux, async (t) => {
  await serveFiles(t);
  await output(`compose cp - web:${to}`, { piped: execFileSync('tar', ['-cC', from, 'tree']) });
  t.equal(read(`${to}/tree/leaf`), 'new');
  t.match(await failure(`compose cp - web:${to}/old`), /^an archive needs a directory/);
  t.equal(await failure(`compose cp - web:${to}`, { typed: '' }), 'pipe a tar archive into this command');
  t.match(await failure(`compose cp - web:${to}`, { piped: 'x'.repeat(1024) }), /^copying failed in web-p1: tar: /);
});

void t.test("compose cp explains a failure of the container's shell", onLinux, async (t) => {
  const cluster = await serveFiles(t);
  for (const [code, stderr, problem] of [
    [127, '', 'cp needs sh and tar in the image of web-p1'],
    [1, 'denied\n', 'copying failed in web-p1: denied'],
    [2, '\n', 'copying failed in web-p1: exit code 2'],
    [0, '', 'the shell of web-p1 could not describe /a'],
  ] as const) {
    cluster.onExec = (socket) => endExec(socket, code, stderr);
    t.equal(await failure('compose cp web:a .'), problem);
  }
});

void t.test(
  "compose cp reaches a stopped service's files through a pod that it removes afterwards",
  onLinux,
  async (t) => {
    const { api, service } = await serveFiles(t);
    await output('compose stop');
    await api.setStatus(
      'StackService',
      { namespace: 'shop', name: 'web' },
      { currentSpec: (await service('web')).spec },
    );
    const running = (runtime: string) => container({ running: {} }, { containerID: `${runtime}://1` });
    for (const [statuses, code, stderr] of [
      [[running('sandbox')], 0, /^ Service web {2}Copied/],
      [[running('containerd')], 1, /is outside the volumes and bind mounts/],
      [[container({ terminated: { exitCode: 128, message: 'no sh' } })], 1, /needs sh in its image: no sh/],
      [[container({ waiting: { reason: 'InvalidImageName', message: 'bad name' } })], 1, /: bad name/],
      [[{ phase: 'Failed', message: 'evicted' }], 1, /: evicted/],
    ] as const) {
      const { ended } = start(`compose cp web:${from}/file ${to}`);
      for (const status of statuses) {
        const { metadata } = await until(async () =>
          (await api.client.resource(pods).list({})).items.find((one) => !one.status?.containerStatuses),
        );
        await api.setStatus('Pod', { namespace: 'shop', name: metadata.name }, status);
      }
      t.match(await ended, { code, stderr });
      t.strictSame(await api.keys('Pod'), []);
    }
  },
);

void t.test('on containerd, compose cp and export reach only the mounts of a stopped service', onLinux, async (t) => {
  const { api, service } = await serveFiles(t, { volumes: [`${to}:${to}`] });
  symlinkSync(home, `${to}/exit`);
  await output('compose stop');
  await api.setStatus('StackService', { namespace: 'shop', name: 'web' }, { currentSpec: (await service('web')).spec });
  const refused = { code: 1, stderr: /is outside the volumes and bind mounts/ };
  for (const [words, expected] of [
    [`cp ${from}/file web:${to}`, { code: 0 }],
    [`cp web:${to}/old ${from}`, { code: 0 }],
    [`cp ${from}/file web:${from}/lost`, refused],
    [`cp ${from}/file web:${to}/exit/from/lost`, refused],
    [`export web -o ${home}/web.tar`, refused],
  ] as const) {
    const { ended } = start(`compose ${words}`);
    const { metadata } = await until(async () =>
      (await api.client.resource(pods).list({})).items.find((one) => !one.status?.containerStatuses),
    );
    const status = container({ running: {} }, { containerID: 'containerd://1' });
    await api.setStatus('Pod', { namespace: 'shop', name: metadata.name }, status);
    t.match(await ended, expected, words);
  }
});
