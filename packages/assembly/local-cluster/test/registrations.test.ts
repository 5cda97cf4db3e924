/** Tests the entries that a local cluster adds to the user's kubeconfig, cluster list and service files. */
import {
  cpSync,
  lstatSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buildKubeconfig, loadKubeconfig } from '@flotilla/base/kubeconfig';
import { type StateDirectory, prepareStateDirectory, stateDirectory } from '@flotilla/cluster';
import t, { type Test } from 'tap';
import { listedClusters } from '../dist/project/project-clusters.js';
import { kubeconfigContextName } from '../dist/state/context-name.js';
import {
  installService,
  mergeKubeconfig,
  refreshRegistrations,
  removeRegistrations,
} from '../dist/user/registrations.js';

const theirs = `# my clusters
apiVersion: v1
kind: Config
clusters:
- name: work # do not touch
  cluster:
    server: https://work.example.test
    insecure-skip-tls-verify: true
users:
- name: me
  user:
    password: 0123
    token: 123456789012345678901234567890
contexts:
- name: work
  context: { cluster: work, user: me }
current-context: work
unknown: [ null, yes ]
`;

function setUp(t: Test, content: string) {
  const home = mkdtempSync(join(tmpdir(), 'flotilla-registrations-'));
  t.teardown(() => rmSync(home, { recursive: true }));
  Object.assign(process.env, { HOME: home, XDG_STATE_HOME: '', XDG_CONFIG_HOME: '' });
  const [state, file] = [stateDirectory('one', home), join(home, 'config')];
  prepareStateDirectory(state);
  const own = { clusterName: 'c', server: 'https://127.0.0.1:1', authority: '', user: 'u', credential: {} };
  writeFileSync(state.kubeconfig, JSON.stringify(buildKubeconfig(own)));
  for (const name of ['ca.crt', 'admin.crt', 'admin.key']) writeFileSync(join(state.pki, name), name);
  writeFileSync(file, content, { mode: 0o640 });
  const merge = (keepsContext = false) => mergeKubeconfig(state, { file, keepsContext });
  return { home, state, file, merge, text: () => readFileSync(file, 'utf8') };
}

const start = (state: StateDirectory) => refreshRegistrations({ state, argv: [], directory: '/', env: {} });

await t.test(
  'merging a cluster into a symlinked kubeconfig and removing it again restores the content, and keeps the link and mode',
  async (t) => {
    const { state, file, merge, text } = setUp(t, theirs);
    renameSync(file, `${file}.real`);
    symlinkSync(`${file}.real`, file);
    const { mode } = statSync(file);
    t.equal(await merge(true), 'work');
    const once = text();
    t.match(once, kubeconfigContextName(state));
    await merge(true);
    t.equal(text(), once);
    await removeRegistrations(state);
    t.same([text(), lstatSync(file).isSymbolicLink(), statSync(file).mode], [theirs, true, mode]);
  },
);

await t.test(
  'mergeKubeconfig adds a working context to an empty, partial or JSON kubeconfig, and that context picks up a renewed certificate',
  async (t) => {
    for (const content of [theirs, '', '# nothing\n', 'clusters: null\nusers: []\ncontexts:\n', '{"kind":"Config"}']) {
      const { state, file, merge, text } = setUp(t, content);
      await merge();
      writeFileSync(join(state.pki, 'admin.crt'), 'renewed');
      t.has(await loadKubeconfig(file), { server: 'https://127.0.0.1:1', tls: { cert: 'renewed' } });
      await removeRegistrations(state);
      t.notMatch(text(), 'flotilla');
      await t.rejects(loadKubeconfig(file), /no context is set/);
    }
  },
);

await t.test('mergeKubeconfig rejects a file that is not a kubeconfig, and does not modify it', async (t) => {
  for (const content of ['a: [', 'text', 'kind: Pod', 'users: 3', 'a: 1\n---\nb: 2']) {
    const { merge, text } = setUp(t, content);
    await t.rejects(merge(), { code: 'INVALID_KUBECONFIG' });
    t.equal(text(), content);
  }
});

await t.test(
  "copying a cluster's state directory leaves the user's kubeconfig unchanged, and moving the directory updates the kubeconfig's entries",
  async (t) => {
    const { home, state, file, merge, text } = setUp(t, theirs);
    await merge();
    await start(state);
    const [before, name] = [text(), kubeconfigContextName(state)];
    const [copy, moved] = [stateDirectory('one', join(home, 'copy')), stateDirectory('moved', home)];
    cpSync(state.root, copy.root, { recursive: true });
    t.not(kubeconfigContextName(copy), name);
    await removeRegistrations(copy);
    await start(copy);
    t.equal(text(), before);

    renameSync(state.root, moved.root);
    await start(moved);
    t.notMatch(text(), name);
    t.has(await loadKubeconfig(file), { tls: { key: 'admin.key' } });
    t.same(listedClusters().map(kubeconfigContextName), [copy, moved].map(kubeconfigContextName));
  },
);

const skip = process.platform !== 'linux' && 'needs Linux';

await t.test(
  'installService rejects a directory name that could inject a setting into the systemd unit',
  { skip },
  async (t) => {
    const { state } = setUp(t, '');
    for (const directory of ['/a\nExecStartPre=id', '/a\\', '/a '])
      await t.rejects(installService({ state, argv: [], directory, env: {} }), /rename the directory/);
  },
);
