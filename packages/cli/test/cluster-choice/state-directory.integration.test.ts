/**
 * Tests the ownership and permission checks that `flotilla up` applies to a state directory, the `etcdctl.env` file
 * that it writes there, and how commands find a cluster's state.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  chownSync,
  lchownSync,
  mkdirSync,
  mkdtempSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { systemClock } from '@flotilla/base';
import { etcdctlEnvironment, prepareStateDirectory, processIdentity, stateDirectory } from '@flotilla/cluster';
import { needs } from '@flotilla/base/test/support/machine-abilities';
import t, { type Test } from 'tap';
import { chooseRunning, kubeconfigOfEnvironment } from '../../dist/cluster-choice/choose-cluster.js';
import { runDown } from '../../dist/local-cluster/down.js';

const somebodyElse = 65_534;

/**
 * Creates a temporary base directory that contains one cluster's state directory, prepared as `up` would prepare it.
 */
function prepared(t: Test): { readonly base: string; readonly state: ReturnType<typeof stateDirectory> } {
  const base = mkdtempSync(join(tmpdir(), 'flotilla-state-'));
  t.teardown(() => rmSync(base, { recursive: true }));
  const state = stateDirectory('mine', base);
  prepareStateDirectory(state);
  return { base, state };
}

t.test(
  'prepareStateDirectory makes a state directory accessible only to its owner, and accepts it on a second call',
  (t) => {
    const { state } = prepared(t);
    writeFileSync(join(state.pki, 'ca.key'), '');
    prepareStateDirectory(state);
    for (const path of [state.root, state.pki, state.storePki]) t.equal(statSync(path).mode & 0o777, 0o700);
    t.end();
  },
);

t.test(
  'prepareStateDirectory rejects a directory that other users can access, and suggests the chmod that fixes it',
  (t) => {
    const { base, state } = prepared(t);
    chmodSync(state.pki, 0o750);
    t.throws(() => prepareStateDirectory(state), {
      code: 'STATE_NOT_OURS',
      message: `${state.pki} is open to other users: if nobody has changed anything there, \`chmod go-rwx ${state.pki}\`, else remove it`,
    });
    chmodSync(state.pki, 0o700);
    chmodSync(base, 0o777);
    t.throws(() => prepareStateDirectory(state), { code: 'STATE_NOT_OURS', message: /chmod o-w/ });
    chmodSync(base, 0o1777);
    t.doesNotThrow(() => prepareStateDirectory(state), 'as /tmp is');
    t.end();
  },
);

t.test("prepareStateDirectory accepts a state directory that is reached through the user's own symbolic link", (t) => {
  const { base, state } = prepared(t);
  const link = join(base, 'link');
  symlinkSync(base, link);
  symlinkSync(state.root, join(base, 'other'));
  t.doesNotThrow(() => prepareStateDirectory(stateDirectory('mine', link)));
  t.doesNotThrow(() => prepareStateDirectory(stateDirectory('other', base)));
  t.end();
});

t.test(
  'prepareStateDirectory rejects a state directory if it, its parent or a key in it belongs to another user',
  needs('other users'),
  (t) => {
    const { base, state } = prepared(t);
    const key = join(state.pki, 'ca.key');
    writeFileSync(key, '');
    for (const path of [key, state.pki, state.root, base]) {
      chownSync(path, somebodyElse, somebodyElse);
      t.throws(() => prepareStateDirectory(state), {
        code: 'STATE_NOT_OURS',
        message: `${path} belongs to user ${somebodyElse}, and whoever prepared it could get into the cluster: remove it, or choose another --state-dir`,
      });
      chownSync(path, 0, 0);
    }
    t.end();
  },
);

t.test(
  'prepareStateDirectory rejects a symlinked base directory if another user owns the link or its target',
  needs('other users'),
  (t) => {
    const { base } = prepared(t);
    const link = join(prepared(t).base, 'link');
    symlinkSync(base, link);
    for (const path of [link, base]) {
      lchownSync(path, somebodyElse, somebodyElse);
      t.throws(() => prepareStateDirectory(stateDirectory('mine', link)), { code: 'STATE_NOT_OURS' }, path);
      lchownSync(path, 0, 0);
    }
    t.end();
  },
);

t.test(
  "chooseRunning rejects a running.json that names a process of a different user than the file's owner",
  needs('other users'),
  async (t) => {
    const { base, state } = prepared(t);
    const running = (pid: number): string =>
      JSON.stringify({ cluster: 'mine', pid, kubeconfig: state.kubeconfig, identity: processIdentity(pid) });
    writeFileSync(state.running, running(process.pid));
    t.equal(chooseRunning({ stateDir: base }).pid, process.pid);
    chownSync(state.running, somebodyElse, somebodyElse);
    t.throws(() => chooseRunning({ stateDir: base }), { code: 'STATE_NOT_OURS', message: /written by user 65534/ });
    const theirs = spawn('sleep', ['60'], { uid: somebodyElse });
    t.teardown(() => theirs.kill());
    await once(theirs, 'spawn');
    writeFileSync(state.running, running(theirs.pid ?? 0));
    t.equal(chooseRunning({ stateDir: base }).pid, theirs.pid, 'root may end a cluster of theirs');
  },
);

t.test("git ignores the files in a cluster's state directory", needs('git'), (t) => {
  const { base, state } = prepared(t);
  writeFileSync(join(state.pki, 'ca.key'), 'secret');
  const git = (...args: string[]): string => execFileSync('git', args, { cwd: base, encoding: 'utf8' });
  git('init', '--quiet');
  t.equal(git('status', '--porcelain'), '');
  t.end();
});

t.test('prepareStateDirectory throws STATE_UNUSABLE if the directory cannot be created', (t) => {
  const { base } = prepared(t);
  writeFileSync(join(base, 'file'), '');
  t.throws(() => prepareStateDirectory(stateDirectory('mine', join(base, 'file'))), { code: 'STATE_UNUSABLE' });
  if (process.platform === 'linux') {
    t.throws(() => prepareStateDirectory(stateDirectory('mine', '/proc/state')), { code: 'STATE_UNUSABLE' });
  }
  t.end();
});

t.test(
  'sourcing etcdctl.env sets the etcdctl variables correctly, even if the paths contain shell metacharacters',
  (t) => {
    const directory = join(prepared(t).base, "it's $HOME `here`");
    mkdirSync(directory);
    const file = join(directory, 'etcdctl.env');
    const read = (): string => {
      const script = '. "$1"; printf "%s\\n" "$ETCDCTL_ENDPOINTS" "${ETCDCTL_CACERT-unset}" "${ETCDCTL_KEY-unset}"';
      const env = { ...process.env, ETCDCTL_KEY: 'of another cluster' };
      return execFileSync('sh', ['-c', script, 'sh', file], { encoding: 'utf8', env });
    };
    const credential = { authority: join(directory, 'ca.crt'), certificate: 'c', key: 'k' };
    writeFileSync(file, etcdctlEnvironment(['https://a:1', 'https://b:2'], credential));
    t.equal(read(), `https://a:1,https://b:2\n${credential.authority}\nk\n`);
    writeFileSync(file, etcdctlEnvironment(['a:1'], undefined));
    t.equal(read(), 'a:1\nunset\nunset\n');
    t.end();
  },
);

t.test("the error for a cluster that is not running suggests the up command with that cluster's config", (t) => {
  const { base: stateDir } = prepared(t);
  const hint = (config: string) => ({ message: ` up --config ${config} --state-dir ${stateDir}\`` });
  t.throws(() => chooseRunning({ stateDir, cluster: 'local' }), hint('local'));
  t.throws(() => chooseRunning({ stateDir, cluster: 'mine' }), hint('FILE'));
  t.end();
});

t.test('flotilla down succeeds if the supervisor exits just before it is signaled', async (t) => {
  const { base, state } = prepared(t);
  const supervisor = spawn('sleep', ['600']);
  const pid = supervisor.pid ?? 0;
  writeFileSync(
    state.running,
    JSON.stringify({ cluster: 'mine', pid, identity: processIdentity(pid), kubeconfig: state.kubeconfig }),
  );
  t.capture(process, 'kill', () => {
    supervisor.kill();
    throw Object.assign(new Error('kill ESRCH'), { code: 'ESRCH' });
  });
  const podWait = { clock: systemClock, report: t.fail, kill: new AbortController().signal };
  t.equal(await runDown({ stateDir: base }, podWait), 'mine');
});

t.test('kubeconfigOfEnvironment picks the first file in $KUBECONFIG that sets a current context', async (t) => {
  const { base } = prepared(t);
  const files = { unset: 'current-context: ""\n', yaml: 'current-context: a', json: '{"current-context":"b"}' };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(base, name), text);
  const chosen = (...names: readonly string[]) =>
    kubeconfigOfEnvironment({ KUBECONFIG: names.map((name) => join(base, name)).join(':') });
  t.equal(chosen('missing', 'unset', 'yaml', 'json'), join(base, 'yaml'));
  t.equal(chosen('unset', 'json', 'yaml'), join(base, 'json'));
});
