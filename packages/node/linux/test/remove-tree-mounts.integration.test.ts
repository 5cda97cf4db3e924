/** Tests that `removeTree` crosses no mount point, in its own walk and in its fallback to rm(1). */
import { hideProgram, onOwnMachine, sh, standIn } from './support/own-machine.ts';
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, promises, readdirSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import t from 'tap';
import { removeTree } from '@flotilla/linux';
import { createFiles } from '@flotilla/base/test/support/bench';

const options = onOwnMachine();
// Perl is hidden for the whole file, because a process looks for it only once.
if (!options.skip) hideProgram(t, 'perl');
/** A path that is deep enough to make `removeTree` fall back to rm(1). */
const deep = 'deep/'.repeat(70);

/** Creates a tree, and beside it on the same file system a share with the file `backup`. */
function createTree(name = 'tree') {
  const base = mkdtempSync('/run/remove-');
  const [tree, share] = [`${base}/${name}`, `${base}/share`];
  createFiles(share, { backup: '' });
  createFiles(tree, { 'a/file': '', 'm/point/covered': '', 'm/file': '', 'z/file': '' });
  return { base, tree, share };
}

const bind = (source: string, target: string): void => void execFileSync('mount', ['--bind', source, target]);

t.test('removeTree keeps and names each kind of mount, and removes everything else', options, async (t) => {
  const { tree, share } = createTree();
  sh(`cd ${tree}; mkdir other; mount -t tmpfs none other; touch other/data`);
  bind(share, `${tree}/m/point`);
  bind(`${share}/backup`, `${tree}/a/file`);
  const message = `mounted at ${tree}/a/file, ${tree}/m/point, ${tree}/other are kept`;
  await t.rejects(removeTree(tree), { code: 'MOUNT_POINT_KEPT', message });
  t.equal(sh(`cd ${tree}; find * | sort | xargs`), 'a a/file m m/point m/point/backup other other/data');
});

t.test('removeTree keeps a mount at the path itself, but removes a tree inside a mount', options, async (t) => {
  const { base, tree, share } = createTree();
  bind(share, tree);
  sh(`ln -s tree ${base}/link; mkdir -p ${tree}/inner/${deep}`);
  for (const path of [tree, `${tree}/`]) await t.rejects(removeTree(path), { code: 'MOUNT_POINT_KEPT' });
  await t.rejects(removeTree(`${base}/link/`), { code: 'ENOTDIR' });
  await removeTree(`${base}/link/inner`);
  t.strictSame(readdirSync(share), ['backup']);
});

t.test('removeTree keeps a mount that appears just before it opens the directory', options, async (t) => {
  const { tree, share } = createTree();
  const { open } = promises;
  const replaceOpen = (replacement: typeof open): void => {
    Object.assign(promises, { open: replacement });
    syncBuiltinESMExports();
  };
  t.teardown(() => replaceOpen(open));
  replaceOpen((path, flags) => {
    if (String(path).endsWith('/point')) bind(share, `${tree}/m/point`);
    return open(path, flags);
  });
  await t.rejects(removeTree(tree), { code: 'MOUNT_POINT_KEPT' });
  t.strictSame(readdirSync(share), ['backup']);
});

t.test('on other systems than Linux, removeTree walks by path and keeps other devices', options, async (t) => {
  const { tree, share } = createTree();
  sh(`cd ${tree}; mount -t tmpfs none m/point; touch m/point/data; ln -s ${share} link`);
  Object.defineProperty(process, 'platform', { value: 'darwin' });
  t.teardown(() => void Object.defineProperty(process, 'platform', { value: 'linux' }));
  for (const path of [tree, `${tree}/m/point`]) await t.rejects(removeTree(path), { code: 'MOUNT_POINT_KEPT' });
  t.equal(sh(`cd ${tree}; find * | xargs`), 'm m/point m/point/data');
  t.strictSame(readdirSync(share), ['backup']);
});

for (const programs of [[], ['busybox']]) {
  const title = `the fallback to rm removes a tree only if it has no mount, with ${programs[0] ?? 'GNU'} and no Perl`;
  t.test(title, onOwnMachine(...programs), async (t) => {
    for (const program of programs)
      for (const applet of ['sh', 'rm', 'unshare']) standIn(t, applet, `exec ${program} ${applet} "$@"`);
    const name = '-a 1\t\\[é]*\n';
    const { base, tree, share } = createTree(name);
    for (const point of [`${tree}/${deep}`, `${tree}-neighbor`]) {
      mkdirSync(point, { recursive: true });
      bind(share, point);
    }
    sh(`ln -s . ${base}/link`);
    await t.rejects(removeTree(`${base}/link/${name}`), { message: /; unmount .*deep, and try again$/ });
    execFileSync('umount', [`${tree}/${deep}`]);
    await removeTree(tree);
    t.strictSame([existsSync(tree), readdirSync(share)], [false, ['backup']]);
  });
}

t.test('the fallback to rm does not enter a mount that appears after its check', options, async (t) => {
  const { tree, share } = createTree();
  mkdirSync(`${tree}/${deep}`, { recursive: true });
  standIn(t, 'rm', `nsenter -t ${process.pid} -m mount --bind ${share} ${tree}/deep && exec rm "$@"`);
  await removeTree(tree);
  t.strictSame(readdirSync(share), ['backup']);
});

t.test('the fallback to rm works for a user who may not create a mount namespace', options, async (t) => {
  const { tree } = createTree();
  mkdirSync(`${tree}/${deep}`, { recursive: true });
  standIn(t, 'unshare', 'exec setpriv --bounding-set -sys_admin unshare "$@"');
  await removeTree(tree);
  t.notOk(existsSync(tree));
});
