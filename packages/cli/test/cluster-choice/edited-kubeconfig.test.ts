/** Tests a local cluster whose kubeconfig another tool has edited, as a cloud's login does with `$KUBECONFIG`. */
import { flotilla, output } from '../support/flotilla.ts';
import { copyFileSync, readFileSync, rmSync } from 'node:fs';
import { loadKubeconfig } from '@flotilla/base/kubeconfig';
import { type StateDirectory, publishKubeconfig } from '@flotilla/cluster';
import t from 'tap';
import { parse, stringify } from 'yaml';
import { chooseKubeconfig, localClusterOfKubeconfig } from '../../dist/cluster-choice/choose-cluster.js';
import { nearestStateBase } from '../../dist/cluster-choice/project.js';
import { addCluster, markUp } from '../support/clusters.ts';
import { emptyHome, write } from '../support/home.ts';

t.afterEach(emptyHome);

type Config = Record<'clusters' | 'users' | 'contexts', object[]> & { 'current-context': string };
const read = (file: string): Config => parse(readFileSync(file, 'utf8')) as Config;

const foreign = {
  clusters: [{ name: 'prod', cluster: { server: 'http://127.0.0.1:2' } }],
  users: [{ name: 'prod', user: { token: '0123' } }],
  contexts: [{ name: 'prod', context: { cluster: 'prod', user: 'prod', namespace: 'billing' } }],
};

function addEditedCluster(): StateDirectory {
  const state = addCluster('single');
  copyFileSync(state.kubeconfig, state.privateKubeconfig);
  const config = read(state.kubeconfig);
  for (const list of ['clusters', 'users', 'contexts'] as const) config[list].push(...foreign[list]);
  write(state.kubeconfig, stringify({ ...config, 'current-context': 'prod' }));
  return markUp(state, { kubeconfig: state.privateKubeconfig });
}

void t.test("a local cluster's name leads to that cluster, and $KUBECONFIG to its current context", async (t) => {
  const state = addEditedCluster();
  const choice = { stateDir: nearestStateBase, env: { KUBECONFIG: state.kubeconfig } };
  t.equal((await loadKubeconfig(chooseKubeconfig({ ...choice, cluster: 'single' }))).server, 'http://127.0.0.1:1');
  t.equal((await loadKubeconfig(chooseKubeconfig(choice))).server, 'http://127.0.0.1:2');
  t.equal(localClusterOfKubeconfig(choice), undefined);
  t.notMatch(await output('kubeconfig --cluster single'), 'prod');
  t.match((await flotilla('drain node-1 --cluster single')).stderr, ' --context single drain node-1');
  await output('kubeconfig --merge merged.yaml');
  t.match(read('merged.yaml').clusters, [{ cluster: { server: 'http://127.0.0.1:1' } }]);
});

void t.test("kubeconfig --path selects the cluster's context again, and keeps the other entries", async (t) => {
  const state = addEditedCluster();
  await publishKubeconfig(state, { selects: false });
  t.equal(read(state.kubeconfig)['current-context'], 'prod');
  t.equal(await output('kubeconfig --path --cluster single'), `${state.kubeconfig}\n`);
  t.equal((await loadKubeconfig(state.kubeconfig)).server, 'http://127.0.0.1:1');
  t.equal((await loadKubeconfig(state.kubeconfig, { context: 'prod' })).token, '0123');
});

void t.test('destroy saves the entries that Flotilla did not write', async (t) => {
  rmSync(addEditedCluster().running);
  const saved = /are kept in (.*)\.\n/.exec(await output('destroy single --yes'))?.[1];
  t.strictSame(read(saved ?? ''), { ...foreign, 'current-context': 'prod' });
});
