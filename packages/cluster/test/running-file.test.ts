import { cpSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type RunningCluster, processIdentity, readRunning, stateDirectory, writeRunning } from '@flotilla/cluster';
import t from 'tap';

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
