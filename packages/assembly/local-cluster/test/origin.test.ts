/** Tests the detection of state directories that were copied, moved or symlinked. */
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

await t.test(
  'isCopy detects a state directory copied by a file system snapshot, despite identical inodes, until markAsOriginal is called on the copy',
  async (t) => {
    const { first, second } = marked(t);
    mkdirSync(second.root);
    linkSync(first.origin, second.origin);
    t.same([first, second].map(isCopy), [false, true]);
    markAsOriginal(second);
    t.same([first, second].map(isCopy), [false, false]);
  },
);

await t.test(
  'isCopy does not report a state directory as a copy if no original path is recorded for that directory',
  async (t) => {
    const { first } = marked(t);
    writeFileSync(first.origin, readFileSync(first.origin, 'utf8').replace(/\n.*/, ''));
    t.notOk(isCopy(first));
  },
);

await t.test('failWhenMoved detects a moved state directory even if a copy is put at the old path', async (t) => {
  const { first, second } = marked(t);
  const watching = failWhenMoved(first, systemClock, new AbortController().signal);
  renameSync(first.root, second.root);
  cpSync(second.root, first.root, { recursive: true });
  t.same([first, second].map(isCopy), [true, false]);
  await t.rejects(watching, { code: 'STATE_MOVED' });
});

await t.test(
  'a symlink to a state directory is not treated as a copy, and destroyState removes both the link and its target',
  async (t) => {
    const { base, first, second } = marked(t);
    symlinkSync(first.root, second.root);
    t.notOk(isCopy(second));
    await destroyState(second, systemClock);
    t.same(readdirSync(base), []);
  },
);

void t.test(
  'readRunning finds a running cluster after its state directory is renamed, even if the old path is recreated',
  (t) => {
    const base = mkdtempSync(join(tmpdir(), 'flotilla-running-'));
    t.teardown(() => rmSync(base, { recursive: true }));
    const [old, moved, copy] = [
      stateDirectory('old', base),
      stateDirectory('moved', base),
      stateDirectory('copy', base),
    ];
    const { pid } = process;
    mkdirSync(old.root);
    writeRunning(old.running, { pid, identity: processIdentity(pid), kubeconfig: old.kubeconfig } as RunningCluster);
    cpSync(old.root, copy.root, { recursive: true });
    renameSync(old.root, moved.root);
    mkdirSync(old.root);
    t.equal(readRunning(moved.running)?.pid, pid);
    t.equal(readRunning(copy.running), undefined);
    t.end();
  },
);
