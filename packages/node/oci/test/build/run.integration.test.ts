/** Tests RUN with a fake sandbox: what is passed to a step, and how the overlay's upper directory becomes a layer. */
import { until } from '@flotilla/base/test/support/until';
import { ownerAttribute } from '@flotilla/linux';
import { onOwnMachine, sh, standIn } from '@flotilla/linux/test/support/own-machine';
import { existsSync, readFileSync, readdirSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import t from 'tap';
import type { RunStep } from '@flotilla/oci/build';
import { listArchive } from '../../dist/build/files/archives.js';
import { writeFiles } from '../support/build-files.ts';
import { explainFailure, openBuilder } from '../support/builder.ts';
import { ownUser } from '../support/library.ts';

const options = onOwnMachine();
const { build, steps, runners, clock, library, newContext } = await openBuilder(t);
const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
type Options = Parameters<typeof build>[1];

/** Builds the lines on top of `base`, and returns the last step that ran. */
async function run(lines: string, more: Options = {}): Promise<RunStep> {
  await build({ Dockerfile: `FROM base\n${lines}`, 'src/file': 'text' }, { noCache: true, ...more });
  return steps.at(-1) as RunStep;
}

t.test("a RUN step gets the stage's layers, user, working directory and variables", options, async (t) => {
  const onRun = (step: RunStep): void => {
    t.strictSame(
      step.layers.map((layer) => readdirSync(layer).toSorted()),
      [['etc', 'lib', 'old', 'usr'], ['app']],
    );
    step.log('printed');
  };
  const Dockerfile =
    'FROM base\nARG A=arg\nENV B=env\nWORKDIR /app\nUSER web\nRUN make $A\nRUN --network=none ["ls", "-l"]';
  const args = { no_proxy: 'direct', HTTP_PROXY: 'proxy', http_proxy_x: 'x' };
  const { output, layers } = await build({ Dockerfile }, { args, onRun });
  const user = { uid: 101, gid: 102, groups: [50], home: '/home/web' };
  const environment = { HOME: '/home/web', no_proxy: 'direct', HTTP_PROXY: 'proxy', PATH, B: 'env', A: 'arg' };
  const describe = (step: RunStep) => [step.argv, step.hasNetwork, step.user, step.workingDirectory, step.mounts];
  t.strictSame(steps.map(describe), [
    [['/bin/sh', '-c', 'make $A'], true, user, '/app', []],
    [['ls', '-l'], false, user, '/app', []],
  ]);
  t.strictSame(Object.fromEntries(steps[0]?.environment ?? []), environment);
  t.strictSame([runners, layers.length, existsSync(steps[0]?.directory ?? '')], [['opened', 'closed'], 2, false]);
  t.match(output, /^#3 0.000 printed$/m);
  const plain = await run('RUN a', { network: 'none' });
  t.strictSame([plain.hasNetwork, plain.workingDirectory, plain.user.uid], [false, '/', 0]);
});

t.test('a RUN step with an optional SSH mount runs without an agent', options, async (t) => {
  t.strictSame((await run('RUN --mount=type=ssh,id=git make')).mounts, []);
});

t.test(
  'a here-document in RUN is run as a script if it stands alone, and is otherwise part of the command',
  options,
  async (t) => {
    t.strictSame((await run('SHELL ["bash", "-ec"]\nRUN <<-A\n\tone\nA')).argv, ['bash', '-ec', 'one\n']);
    t.strictSame((await run('RUN cat <<A\none\nA')).argv, ['/bin/sh', '-c', 'cat <<A\none\nA']);
    const { argv, mounts } = await run('RUN <<A\n#!/bin/perl\nA');
    const script = {
      type: 'file',
      target: '/dev/pipes/A',
      bytes: Buffer.from('#!/bin/perl\n'),
      mode: 0o755,
      uid: 0,
      gid: 0,
    };
    t.strictSame([argv, mounts], [['/dev/pipes/A'], [script]]);
  },
);

t.test(
  "a RUN step's cache key includes its command and inputs, but not proxy variables or the content of secrets",
  options,
  async (t) => {
    const context = newContext({ file: 'one' });
    const runs = async (lines: string, more: Options = {}): Promise<boolean> => {
      const before = steps.length;
      await build(context, { dockerfileText: `FROM base\n${lines}`, ...more });
      return steps.length > before;
    };
    const [bind, secret] = ['RUN --mount=source=file,target=/f key', 'RUN --mount=type=secret,id=s key'];
    for (const lines of ['RUN key', 'RUN other', 'ARG A=1\nRUN key', 'RUN --network=none key', bind, secret])
      t.equal(await runs(lines), true, lines);
    t.equal(await runs(secret, { secrets: { s: Buffer.from('a') } }), true);
    runners.length = 0;
    t.equal(await runs(secret, { secrets: { s: Buffer.from('b') }, args: { ALL_PROXY: 'p' } }), false);
    t.strictSame([await runs(bind), runners], [false, []]);
    writeFiles(context, { file: 'two' });
    t.equal(await runs(bind), true);
  },
);

t.test(
  'RUN --mount applies the options of secret and tmpfs mounts, and mounts a parent directory before the paths below it',
  options,
  async (t) => {
    const bytes = Buffer.from('sesame');
    const flags = [
      'type=secret,id=team/key,required=true',
      'type=secret,dst=token,mode=0440,uid=5,gid=6',
      'type=secret,src=token,env=ONLY',
      'type=secret,id=token,env=BOTH,target=/b/token',
      'type=secret,id=absent',
      'type=tmpfs,destination=/b,size=64MiB',
      'type=tmpfs,target=/tmp',
    ];
    const secrets = { 'team/key': bytes, token: bytes };
    const step = await run(`WORKDIR /usr\nRUN ${flags.map((flag) => `--mount=${flag}`).join(' ')} a`, { secrets });
    const file = { type: 'file', bytes, mode: 0o400, uid: 0, gid: 0 };
    t.strictSame(step.mounts, [
      { type: 'tmpfs', target: '/b', size: '64M' },
      { type: 'tmpfs', target: '/tmp', size: undefined },
      { ...file, target: '/b/token' },
      { ...file, target: '/usr/token', mode: 0o440, uid: 5, gid: 6 },
      { ...file, target: '/run/secrets/key' },
    ]);
    t.strictSame(Object.fromEntries(step.environment), { HOME: '/root', PATH, ONLY: 'sesame', BOTH: 'sesame' });
  },
);

t.test('a RUN bind mount is a copy of its source, and is read-only by default', options, async (t) => {
  const seen: unknown[] = [];
  const onRun = ({ mounts }: RunStep): void => {
    for (const mount of mounts)
      if (mount.type === 'bind') seen.push([mount.target, mount.isReadOnly, readdirSync(mount.source).toSorted()]);
  };
  const flags = [
    'target=/a',
    'type=bind,src=src,target=/b,readwrite',
    'from=base,source=old,target=/c,readonly=false',
    'src=src,dst=/d,rw=false',
  ];
  await run(`RUN ${flags.map((flag) => `--mount=${flag}`).join(' ')} a`, { onRun });
  t.strictSame(seen, [
    ['/a', true, ['Dockerfile', 'src']],
    ['/b', false, ['file']],
    ['/c', false, ['file']],
    ['/d', true, ['file']],
  ]);
});

t.test(
  'a RUN cache mount persists across builds, and is identified by its id or else its target',
  options,
  async (t) => {
    const mount = async (flag: string, more: Options = {}) => {
      const [found] = (await run(`RUN --mount=type=cache,${flag} a`, more)).mounts;
      return found?.type === 'bind' ? found : { source: '', isReadOnly: undefined };
    };
    const first = await mount('target=/c');
    writeFiles(first.source, { kept: '' });
    t.strictSame(
      [first.isReadOnly, statSync(first.source).mode & 0o777, statSync(dirname(first.source)).mode & 0o777],
      [false, 0o755, 0o700],
    );
    t.strictSame(await mount('id=/c,target=/d,ro,sharing=private'), {
      type: 'bind',
      source: first.source,
      target: '/d',
      isReadOnly: true,
    });
    const other = await mount('target=/c,mode=700,uid=5,gid=6');
    t.strictSame(
      [readdirSync(first.source), readdirSync(other.source), statSync(other.source).mode & 0o777],
      [['kept'], [], 0o700],
    );
    standIn(t, 'tar', 'case "$*" in */mounts/*) echo no space >&2; exit 1;; esac; exec /bin/tar "$@"');
    await t.rejects(mount('target=/e,uid=5,gid=6,rw', { users: { ...ownUser, hasOtherUsers: true } }), {
      message: /failed to create the cache for \/e: no space$/,
    });
  },
);

t.test('a locked RUN cache mount makes other builds wait, and a shared one does not', options, async (t) => {
  const line = (sharing: string): string => `RUN --mount=type=cache,target=/l,sharing=${sharing} a`;
  let finish: (() => void) | undefined;
  const holder = run(line('locked'), { onRun: () => new Promise<void>((resolve) => (finish = resolve)) });
  await until(() => finish);
  await run(line('shared'));
  const stop = new AbortController();
  const [impatient, patient] = [run(line('locked'), { signal: stop.signal }), run(line('private'))];
  // Each of the three builds has a timer for its progress, and the two that wait have one for their next try.
  await until(() => clock.pending, { equals: 3 + 2 });
  stop.abort();
  await t.rejects(impatient, { message: /: interrupted$/ });
  finish?.();
  await holder;
  await clock.advance(100);
  await patient;
});

t.test(
  'a RUN step that is invalid or fails ends the build with a message that explains the problem',
  options,
  async (t) => {
    const cases = {
      'RUN []': 'RUN needs a command',
      'RUN false': 'the command did not complete successfully: exit code 3',
      'RUN --mount=type=tmpfs a': '--mount needs a target other than /',
      'RUN --mount=target=/.. a': '--mount needs a target other than /',
      'RUN --mount=type=tmpfs,target=/a,size=1x a': 'size must be a size such as 64m, not "1x"',
      'RUN --mount=type=tmpfs,target=/a,size=-1 a': 'size must be a size such as 64m, not "-1"',
      'RUN --mount=type=cache,target=/a,sharing=x a': 'sharing must be shared, private or locked',
      'RUN --mount=type=cache,target=/a,mode=9 a': 'mode must be a mode such as 755, not "9"',
      'RUN --mount=target=/a,rw=1 a': 'rw must be true or false, not "1"',
      'RUN --mount=target=/a,ro=1 a': 'ro must be true or false, not "1"',
      'RUN --mount=type=secret a': '--mount=type=secret needs an id',
      'RUN --mount=type=secret,id=s,required a': 'secret s: not found; give it with --secret id=s,src=FILE',
      'RUN --mount=from=base,source=no,target=/a a': '"no" not found in base',
    };
    for (const [line, reason] of Object.entries(cases))
      t.equal(await explainFailure(run(`WORKDIR /etc\n${line}`, { onRun: () => 3 }), line), reason);
    const bug = new TypeError('a bug');
    await t.rejects(run('RUN a', { onRun: () => Promise.reject(bug) }), { name: 'TypeError', message: /^a bug$/ });
    await t.rejects(run('RUN a', { onRun: () => void readFileSync('/absent') }), {
      code: 'BUILD_FAILED',
      message: /RUN a: ENOENT/,
    });
    await t.rejects(run('RUN a', { onRun: (_, upper) => writeFiles(upper, { '.wh.etc': '' }) }), {
      message: /\/.wh.etc: in an image, a name/,
    });
    standIn(t, 'tar', 'echo "disk error" >&2; exit 2');
    await t.rejects(run('RUN a'), { message: /failed to read the changed files: disk error$/ });
    await t.rejects(run('RUN --mount=src=src,dst=/a a'), { message: /failed to copy src: disk error$/ });
  },
);

async function listChanges(lines: string, script: string, users = ownUser): Promise<readonly string[]> {
  const onRun = ({ ownerList }: RunStep, upper: string) =>
    void sh(`OWNER_LIST='${ownerList}'; cd '${upper}'; umask 022; ${script}`);
  const { layers } = await build({ Dockerfile: `FROM base\n${lines}` }, { noCache: true, onRun, users });
  const listed: string[] = [];
  for await (const { path, type, uid, gid, link, records } of listArchive(layers.at(-1) ?? ''))
    listed.push([path, type, `${uid}:${gid}`, link ?? [], records?.flat() ?? []].flat().join(' '));
  return layers.length === 1 ? [] : listed;
}

const setxattr = process.arch === 'arm64' ? 5 : 188;
const setAttribute = (path: string, name: string, value: string): string =>
  `perl -e 'syscall(${setxattr}, @ARGV, ${value.length}, 0) == 0 or die $!' ${path} ${name} ${value}`;

t.test(
  "a RUN step's overlayfs whiteouts and opaque directories are converted to layer whiteouts",
  options,
  async (t) => {
    const script = `mkdir old usr new; mknod gone c 0 0; ln gone usr/lib; echo text > old/file; ln old/file old/hard; ln -s ./old/ link
    ${['old', 'new'].map((path) => setAttribute(path, 'user.overlay.opaque', 'y')).join('; ')}; ${setAttribute('new', 'user.note', 'n')}
    ${setAttribute('new', ownerAttribute, '101:102')}; ${setAttribute('old/file', ownerAttribute, '7:8')}
    printf '%s\\0' /link 101:102 >>"$OWNER_LIST"`;
    t.strictSame(await listChanges('USER web\nRUN a', script), [
      '.wh.gone 0 0:0',
      'link 2 101:102 ./old/',
      'new 5 101:102 SCHILY.xattr.user.note n',
      'old 5 0:0',
      'old/.wh..wh..opq 0 0:0',
      'old/file 0 7:8',
      'old/hard 1 7:8 old/file',
      'usr 5 0:0',
      'usr/.wh.lib 0 0:0',
    ]);
    const withOwners = { ...ownUser, hasOtherUsers: true };
    t.strictSame(
      await listChanges('USER web\nRUN a', 'touch new', withOwners),
      ['new 0 0:0'],
      'with all ids, the owner on disk counts',
    );
  },
);

t.test("files and directories created only as mount points are left out of a RUN step's layer", options, async (t) => {
  const line = 'RUN --mount=type=tmpfs,target=/a/b/c --mount=type=tmpfs,target=/lib/m --mount=type=tmpfs,target=/x/y a';
  const points = 'mkdir -p dev proc sys a/b/c x/y';
  t.strictSame(await listChanges(line, points), []);
  const more = `${points} usr/lib/m etc; touch a/file etc/hostname etc/hosts z; echo text > etc/resolv.conf`;
  t.strictSame(await listChanges(line, more), [
    'a 5 0:0',
    'a/file 0 0:0',
    'etc 5 0:0',
    'usr 5 0:0',
    'usr/lib 5 0:0',
    'z 0 0:0',
  ]);
});

t.test('image garbage collection during a build removes no layer that the build needs', options, async (t) => {
  const onRun = async ({ layers }: RunStep): Promise<void> => {
    await library.remove('base');
    t.ok(layers.every((layer) => existsSync(join(layer, '.'))));
  };
  const { files } = await build({ Dockerfile: 'FROM base\nCOPY held /\nRUN a', held: 'held' }, { onRun });
  t.strictSame([files.get('/old/file')?.text, files.get('/held')?.text], ['old', 'held']);
});
