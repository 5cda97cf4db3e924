/** Tests the archive of one instant, and the freeze that it needs, with real writers. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { systemClock } from '@flotilla/base';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t, { type Test } from 'tap';
import { checksumTree, packInstant, unpackTree, whileFrozen } from '../dist/index.js';
import { createDirectory } from '@flotilla/base/test/support/bench';

const { signal } = new AbortController();
const onLinux = needs('Linux', 'GNU tar');
const isStopped = (pid: number): boolean => /\) [Tt] /.test(readFileSync(`/proc/${pid}/stat`, 'utf8'));

function openTree(t: Test, script: string) {
  const root = createDirectory(t);
  const [tree, copy, stage] = [join(root, 'tree'), join(root, 'copy'), join(root, 'stage')];
  for (const directory of [tree, copy]) mkdirSync(directory);
  const sh = (text: string, cwd = tree): string => execFileSync('sh', ['-ec', text], { cwd, encoding: 'utf8' });
  sh(script);
  return {
    tree,
    copy,
    sh,
    async start(program: string, ...args: readonly string[]): Promise<number> {
      const child = spawn(program, args, { cwd: tree, stdio: ['ignore', 'pipe', 'inherit'] });
      t.teardown(() => void child.kill('SIGKILL'));
      await once(child.stdout, 'data');
      return child.pid ?? 0;
    },
    /** Archives the tree, and unpacks that into `copy`. */
    async pack(options: Partial<Parameters<typeof packInstant>[1]> = {}, roots: readonly number[] = []) {
      const chunks = packInstant(tree, {
        writers: {
          findRoots: async () => roots,
          whileFrozen: (work) => whileFrozen([{ id: 'no-cgroup', roots }], join(root, 'frozen'), work),
        },
        stage,
        readSpare: () => ({ bytes: 1e9, inodes: 1e6 }),
        settledBeforeMs: 0,
        clock: systemClock,
        signal,
        ...options,
      });
      const tar = unpackTree(copy, signal);
      let next = await chunks.next();
      for (; next.done !== true; next = await chunks.next()) await tar.write(next.value);
      await (next.value.type === 'packed' ? tar.finish() : t.rejects(tar.finish(), { code: 'ARCHIVE_FAILED' }));
      t.notOk(existsSync(stage));
      return next.value;
    },
  };
}

/** Returns options under which all present files are settled, and `change` runs just before the freeze. */
const changing = (change: () => unknown) => ({
  settledBeforeMs: Date.now() + 5_000,
  writers: {
    findRoots: async () => [],
    whileFrozen<T>(work: () => Promise<T>): Promise<T> {
      change();
      return work();
    },
  },
});

const variety = `mkdir -p d/e; echo 1 >d/e/f; ln d/e/f hard; ln -s /etc/passwd soft; mkfifo pipe; : >empty
  echo 2 >"$(printf 'a \\n\\303\\251\\377')"; echo 3 >${'n'.repeat(200)}; truncate -s 50M sparse; echo 4 >>sparse
  seq 200000 >rows; chmod 4751 rows; chmod 550 d/e; touch -d 2001-02-03T04:05:06.789 empty d`;

for (const [title, settledBeforeMs] of [
  ['staged', 0],
  ['settled', Date.now() + 3_600_000],
] as const)
  void t.test(`packInstant preserves all kinds of ${title} files`, onLinux, async (t) => {
    const { tree, copy, sh, pack } = openTree(t, variety);
    t.strictSame(await pack({ settledBeforeMs }), { type: 'packed' });
    t.equal(await checksumTree(copy, signal), await checksumTree(tree, signal));
    sh('chmod 750 d/e ../copy/d/e');
  });

void t.test(
  'packInstant includes what happens up to the freeze, and notices a lost settled file',
  onLinux,
  async (t) => {
    const files = 'seq 200000 >old; echo 1 >gone; ln gone journal';
    const { tree, copy, sh, pack } = openTree(t, files);
    t.strictSame(await pack(changing(() => sh('seq 5 >old; rm gone; mv journal new'))), { type: 'packed' });
    t.equal(await checksumTree(copy, signal), await checksumTree(tree, signal));
    const other = openTree(t, files);
    t.hasStrict(await other.pack(changing(() => other.sh('rm old'))), { hasLostSettled: true });
  },
);

void t.test('packInstant archives one instant of files that a process keeps rewriting', onLinux, async (t) => {
  const { copy, sh, start, pack } = openTree(t, 'head -c 9000000 /dev/urandom >m');
  const writer = `for (let n = 1; ; n++) {
    for (const name of ['a', 'z']) fs.writeFileSync(name, String(n), { flag: n > 1 ? 'r+' : 'w' });
    if (n === 1) fs.writeSync(1, 'ready');
  }`;
  const pid = await start(process.execPath, '-e', writer);
  t.strictSame(await pack({}, [pid]), { type: 'packed' });
  t.match(sh('echo $(($(cat a) - $(cat z)))', copy), /^[01]\n/);
  t.notOk(isStopped(pid));
});

void t.test('packInstant marks the live copy if the freeze fails, and declines without space', onLinux, async (t) => {
  const { tree, copy, pack } = openTree(t, 'seq 200000 >old; echo 1 >a; ln a b');
  const failing = changing(() => JSON.parse('too short'));
  t.match(await pack(failing), { type: 'packed', flaw: /too short|JSON/ });
  t.equal(await checksumTree(copy, signal), await checksumTree(tree, signal));
  const readSpare = () => ({ bytes: 1e6, inodes: 1e6 });
  t.match(await openTree(t, 'seq 200000 >a').pack({ readSpare }), { type: 'declined', reason: /lacks the space/ });
});

void t.test('a file that is mapped for writing counts as changed', onLinux, async (t) => {
  const { start, pack } = openTree(t, 'seq 2000 >map');
  const mmap = process.arch === 'arm64' ? 222 : 9;
  const script = `open F, '+<map'; syscall(${mmap}, 0, 4096, 3, 1, fileno F, 0); syswrite STDOUT, 1; sleep`;
  const pid = await start('perl', '-e', script);
  const options = { settledBeforeMs: Date.now() + 5_000, readSpare: () => ({ bytes: 1, inodes: 1e6 }) };
  t.hasStrict(await pack(options, [pid]), { type: 'declined', hasMappedFiles: true });
});
