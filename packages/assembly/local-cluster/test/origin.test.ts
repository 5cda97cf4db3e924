/** State directories that were copied, moved or linked. */
import {
  cpSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock } from '@flotilla/base';
import {
  type RunningCluster,
  isCopy,
  markAsOriginal,
  processIdentity,
  readRunning,
  stateDirectory,
  writeRunning,
} from '@flotilla/cluster';
import t, { type Test } from 'tap';
import { destroyState } from '../dist/state/destroy.js';
import { failWhenMoved } from '../dist/state/moved-state.js';

function marked(t: Test) {
  const base = mkdtempSync(join(tmpdir(), 'flotilla-origin-'));
  t.teardown(() => rmSync(base, { recursive: true }));
  const [first, second] = [stateDirectory('first', base), stateDirectory('second', base)];
  mkdirSync(first.root);
  markAsOriginal(first);
  return { base, first, second };
}

await t.test('a snapshot is a copy until it is marked, although it has the same inode', async (t) => {
  const { first, second } = marked(t);
  mkdirSync(second.root);
  linkSync(first.origin, second.origin);
  t.same([first, second].map(isCopy), [false, true]);
  markAsOriginal(second);
  t.same([first, second].map(isCopy), [false, false]);
});

await t.test('a mark without a path stays valid', async (t) => {
  const { first } = marked(t);
  writeFileSync(first.origin, readFileSync(first.origin, 'utf8').replace(/\n.*/, ''));
  t.notOk(isCopy(first));
});

await t.test('a move is noticed although a copy takes the old path', async (t) => {
  const { first, second } = marked(t);
  const watching = failWhenMoved(first, systemClock, new AbortController().signal);
  renameSync(first.root, second.root);
  cpSync(second.root, first.root, { recursive: true });
  t.same([first, second].map(isCopy), [true, false]);
  await t.rejects(watching, { code: 'STATE_MOVED' });
});

await t.test('a symlink is not a copy, and is destroyed with its target', async (t) => {
  const { base, first, second } = marked(t);
  symlinkSync(first.root, second.root);
  t.notOk(isCopy(second));
  await destroyState(second, systemClock);
  t.same(readdirSync(base), []);
});

void t.test('a running cluster is found after a rename, although its old path exists again', (t) => {
  const base = mkdtempSync(join(tmpdir(), 'flotilla-running-'));
  t.teardown(() => rmSync(base, { recursive: true }));
  const [old, moved, copy] = [stateDirectory('old', base), stateDirectory('moved', base), stateDirectory('copy', base)];
  const { pid } = process;
  mkdirSync(old.root);
  writeRunning(old.running, { pid, identity: processIdentity(pid), kubeconfig: old.kubeconfig } as RunningCluster);
  cpSync(old.root, copy.root, { recursive: true });
  renameSync(old.root, moved.root);
  mkdirSync(old.root);
  t.equal(readRunning(moved.running)?.pid, pid);
  t.equal(readRunning(copy.running), undefined);
  t.end();
});
