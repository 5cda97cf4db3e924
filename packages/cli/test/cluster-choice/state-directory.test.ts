/** `up` checks a state directory before trusting it, and leaves variables for `etcdctl` there. */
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
import t, { type Test } from 'tap';
import { chooseRunning, kubeconfigOfEnvironment } from '../../dist/cluster-choice/choose-cluster.js';
import { runDown } from '../../dist/local-cluster/down.js';

const somebodyElse = 65_534;
const needsRoot = process.getuid?.() === 0 ? false : 'only root can make files of another user';

/** A base directory, and a cluster in it that `up` has prepared. */
function prepared(t: Test): { readonly base: string; readonly state: ReturnType<typeof stateDirectory> } {
  const base = mkdtempSync(join(tmpdir(), 'flotilla-state-'));
  t.teardown(() => rmSync(base, { recursive: true }));
  const state = stateDirectory('mine', base);
  prepareStateDirectory(state);
  return { base, state };
}

t.test('a state directory is for its user alone, and found again', (t) => {
  const { state } = prepared(t);
  writeFileSync(join(state.pki, 'ca.key'), '');
  prepareStateDirectory(state);
  for (const path of [state.root, state.pki, state.storePki]) t.equal(statSync(path).mode & 0o777, 0o700);
  t.end();
});

t.test('one that is open to others is refused, with the way out', (t) => {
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
});

t.test('one that lies elsewhere, by a link of its user, is used', (t) => {
  const { base, state } = prepared(t);
  const link = join(base, 'link');
  symlinkSync(base, link);
  symlinkSync(state.root, join(base, 'other'));
  t.doesNotThrow(() => prepareStateDirectory(stateDirectory('mine', link)));
  t.doesNotThrow(() => prepareStateDirectory(stateDirectory('other', base)));
  t.end();
});

t.test('what somebody else has prepared is refused', { skip: needsRoot }, (t) => {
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
});

t.test('a link to the base is refused if somebody else owns it, or its target', { skip: needsRoot }, (t) => {
  const { base } = prepared(t);
  const link = join(prepared(t).base, 'link');
  symlinkSync(base, link);
  for (const path of [link, base]) {
    lchownSync(path, somebodyElse, somebodyElse);
    t.throws(() => prepareStateDirectory(stateDirectory('mine', link)), { code: 'STATE_NOT_OURS' }, path);
    lchownSync(path, 0, 0);
  }
  t.end();
});

t.test('whoever writes running.json can not have a process of another user ended', { skip: needsRoot }, async (t) => {
  const { base, state } = prepared(t);
  const running = (pid: number): string => JSON.stringify({ cluster: 'mine', pid, identity: processIdentity(pid) });
  writeFileSync(state.running, running(process.pid));
  t.equal(chooseRunning({ stateDir: base }).pid, process.pid);
  chownSync(state.running, somebodyElse, somebodyElse);
  t.throws(() => chooseRunning({ stateDir: base }), { code: 'STATE_NOT_OURS', message: /written by user 65534/ });
  const theirs = spawn('sleep', ['60'], { uid: somebodyElse });
  t.teardown(() => theirs.kill());
  await once(theirs, 'spawn');
  writeFileSync(state.running, running(theirs.pid ?? 0));
  t.equal(chooseRunning({ stateDir: base }).pid, theirs.pid, 'root may end a cluster of theirs');
});

t.test('git does not offer to commit a state directory', (t) => {
  const { base, state } = prepared(t);
  writeFileSync(join(state.pki, 'ca.key'), 'secret');
  const git = (...args: string[]): string => execFileSync('git', args, { cwd: base, encoding: 'utf8' });
  git('init', '--quiet');
  t.equal(git('status', '--porcelain'), '');
  t.end();
});

t.test('a state directory that can not be made is one sentence', (t) => {
  const { base } = prepared(t);
  writeFileSync(join(base, 'file'), '');
  t.throws(() => prepareStateDirectory(stateDirectory('mine', join(base, 'file'))), { code: 'STATE_UNUSABLE' });
  if (process.platform === 'linux') {
    t.throws(() => prepareStateDirectory(stateDirectory('mine', '/proc/state')), { code: 'STATE_UNUSABLE' });
  }
  t.end();
});

t.test('a shell that reads etcdctl.env has its variables, whatever the paths are', (t) => {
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
});

t.test('the hint for a cluster that is not up starts that cluster', (t) => {
  const { base: stateDir } = prepared(t);
  const hint = (config: string) => ({ message: ` up --config ${config} --state-dir ${stateDir}\`` });
  t.throws(() => chooseRunning({ stateDir, cluster: 'local' }), hint('local'));
  t.throws(() => chooseRunning({ stateDir, cluster: 'mine' }), hint('FILE'));
  t.end();
});

t.test('down is content with a supervisor that ends just before it is asked to', async (t) => {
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

t.test('of the files in $KUBECONFIG, the first with a current context counts', async (t) => {
  const { base } = prepared(t);
  const files = { unset: 'current-context: ""\n', yaml: 'current-context: a', json: '{"current-context":"b"}' };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(base, name), text);
  const chosen = (...names: readonly string[]) =>
    kubeconfigOfEnvironment({ KUBECONFIG: names.map((name) => join(base, name)).join(':') });
  t.equal(chosen('missing', 'unset', 'yaml', 'json'), join(base, 'yaml'));
  t.equal(chosen('unset', 'json', 'yaml'), join(base, 'json'));
});
