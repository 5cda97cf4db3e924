/** Tests how the parent directories, the machine's own state and a cluster's past affect the choice of a cluster. */
import { failure, output } from '../support/flotilla.ts';
import fs, { mkdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { dirname } from 'node:path';
import { shippedConfig } from '@flotilla/cluster';
import { override } from '@flotilla/base/test/support/bench';
import { claimProject, sharedClusterBase } from '@flotilla/local-cluster';
import t, { type Test } from 'tap';
import { addCluster, addMachine, markUp, recordProject } from '../support/clusters.ts';
import { emptyHome, home, project, write } from '../support/home.ts';

const choice = await import('../../dist/cluster-choice/choose-cluster.js');
const { findStateBase } = await import('../../dist/cluster-choice/project.js');

t.afterEach(emptyHome);

const here = { stateDir: '.flotilla', env: {} };

/** Decides whether the given paths outside the test's home directory seem to exist. */
function pretendPaths(t: Test, paths: Readonly<Record<string, boolean>>): void {
  const { existsSync } = fs;
  t.teardown(syncBuiltinESMExports);
  override(t, fs, 'existsSync', (path: string) => paths[path] ?? existsSync(path));
  syncBuiltinESMExports();
}

void t.test("on a machine whose state is hidden, a command doesn't suggest starting a local cluster", async (t) => {
  pretendPaths(t, { '/run/flotilla': true, '/var/lib/flotilla/machine.json': false });
  let uid = 0;
  override(t, process, 'getuid', () => uid);
  const refusal = (remedy: string) => ({
    code: 'MACHINE_HIDDEN',
    message: `this machine was set up with \`flotilla init\` or \`flotilla join\`: ${remedy}`,
  });
  t.throws(() => choice.chooseRunning(here), refusal('give the --state-dir with which it was set up'));
  uid = 1000;
  t.throws(() => choice.chooseRunning(here), refusal('only root can read its state, so run the command with sudo'));
  for (const flags of [{ stateDir: 'st' }, { stateDir: '.flotilla', cluster: 'a' }])
    t.throws(() => choice.chooseRunning(flags), { code: 'NOT_UP' });
});

void t.test("a running local cluster takes precedence over the machine's state in the default place", async (t) => {
  const paths = { '/run/flotilla': true, '/var/lib/flotilla/machine.json': true };
  pretendPaths(t, paths);
  t.equal(choice.chooseMachine(here)?.root, '/var/lib/flotilla');
  t.doesNotThrow(() => choice.refuseIfMachineIsHidden(here));
  t.equal(choice.chooseMachine({ ...here, config: 'dev.yaml' }), undefined);
  markUp(addCluster('a'));
  t.equal(choice.chooseMachine(here), undefined);
  t.equal(choice.chooseRunning(here).cluster, 'a');
  const { root } = addMachine('server');
  markUp(addCluster('inner', root));
  t.equal(choice.chooseMachine({ stateDir: root })?.root, root, 'unless --state-dir names the machine');
});

void t.test('a --state-dir that equals the default still overrides $KUBECONFIG and the machine', async (t) => {
  const line = 'delete pod web --state-dir .flotilla';
  t.match(await failure(line, { env: { KUBECONFIG: `${home}/other` } }), /^no cluster is up in the project /);
  pretendPaths(t, { '/run/flotilla': true, '/var/lib/flotilla/machine.json': false });
  t.match(await failure(line), /^no cluster is up in the project /);
});

void t.test('on a worker, a command that needs a kubeconfig asks for a server or for --kubeconfig', async (t) => {
  t.equal(
    await failure(`get pods --state-dir ${addMachine('worker').root}`),
    "a worker has no administrator's kubeconfig: run this on a server, or give --kubeconfig",
  );
});

void t.test('the search for a project goes upward, and stops at a Git root or a marker without clusters', async (t) => {
  const top = `${home}/top`;
  addCluster('a', recordProject(top));
  for (const path of ['plain/deep', 'git/.git', 'git/deep', 'marked/.flotilla', 'marked/deep', 'failed/deep'])
    mkdirSync(`${top}/${path}`, { recursive: true });
  recordProject(`${top}/failed`);
  write(`${top}/damaged/.flotilla/project-id`, 'damaged');
  addCluster('old', `${top}/old/.flotilla`);
  const cases = {
    '': `${top}/.flotilla`,
    '/plain/deep': `${top}/.flotilla`,
    '/failed/deep': `${top}/.flotilla`,
    '/damaged': `${top}/damaged/.flotilla`,
    '/old': `${top}/old/.flotilla`,
    '/git': undefined,
    '/git/deep': undefined,
    '/marked': undefined,
    '/marked/deep': undefined,
  };
  for (const [start, expected] of Object.entries(cases)) t.equal(findStateBase(top + start), expected, start);
  addCluster('own');
  t.equal(findStateBase(project), '.flotilla', 'the working directory is given as a relative path');
});

void t.test('a renamed project that has lost its marker is offered its former clusters', async (t) => {
  mkdirSync(`${home}/old`);
  addCluster('a', (await claimProject(`${home}/old`, undefined)).base);
  renameSync(`${home}/old`, `${home}/new`);
  rmSync(`${home}/new/.flotilla`, { recursive: true, force: true });
  const up = `    flotilla up --state-dir ${home}/new/.flotilla`;
  t.equal(findStateBase(`${home}/new`), `${home}/new/.flotilla`);
  t.strictSame((await failure(`down --state-dir ${home}/new/.flotilla`)).split('\n'), [
    `this directory had clusters when it was ${home}/old, but no longer points to them. To continue, run:`,
    `${up} --adopt    # keeps using those clusters and their volumes`,
    `${up} --new      # starts an empty cluster, and deletes nothing`,
  ]);
});

void t.test('the suggested up command repeats a given --config, even if the cluster remembers one', async (t) => {
  write(addCluster('single').lastStart, { sequence: 1, config: 'single' });
  write('my config.yaml', readFileSync(shippedConfig('single'), 'utf8'));
  const suggested = async (...flags: string[]) => /`(.*)`/.exec(await failure(['down', ...flags]))?.[1];
  t.equal(await suggested('--config', 'single'), 'flotilla up --config single');
  t.equal(await suggested('--config', 'my config.yaml'), "flotilla up --config 'my config.yaml'");
  addCluster('shared', sharedClusterBase());
  t.equal(await suggested('shared'), 'flotilla up --name shared');
});

void t.test('the name `shared` selects the shared cluster in any project, unless --state-dir is given', async (t) => {
  const [shared, namesake] = [addCluster('shared', sharedClusterBase()), addCluster('shared', `${home}/plain`)];
  t.equal(await output('kubeconfig --path --cluster shared'), `${shared.kubeconfig}\n`);
  t.equal(await output(`kubeconfig --path --name shared --state-dir ${home}/plain`), `${namesake.kubeconfig}\n`);
  const flags = [shared, namesake].map(({ root }) =>
    choice.flagsToChoose({ stateDir: dirname(root), cluster: 'shared', env: {} }),
  );
  t.strictSame(flags, [' --cluster shared', ` --state-dir ${home}/plain`]);
  t.equal(choice.flagsToName(shared), '--cluster shared');
});
