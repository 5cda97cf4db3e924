/** Tests that an ordinary user can move a local cluster from an earlier build to this one, as docs/guides/upgrading.md describes. */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import { kubectlOn } from '../../e2e/machines/web-workload.ts';
import { postgresMissing, writePostgresArchive } from '../../e2e/workloads/postgres.ts';
import { hostsMissing, openHosts } from '../../support/hosts/hosts.ts';
import { type FormatCommit, historyMissing, installBuild, installedCommand, prepareBuilds } from './builds.ts';
import { type Workload, startWorkload } from './workload.ts';

const skip = fullSizeOnly.skip || hostsMissing() || postgresMissing || historyMissing();
const home = '/var/lib/home';

/**
 * Starts a cluster as `nobody`, deploys the test workload from `workload.ts`, and upgrades the cluster.
 * @param config the text of its config file, if it has one
 */
async function startAndUpgrade(
  t: Test,
  commit: FormatCommit,
  { config, flags = [] }: { config?: string; flags?: readonly string[] } = {},
): Promise<Workload> {
  const builds = await prepareBuilds(t, commit);
  const hosts = await openHosts(t);
  const host = await hosts.add('laptop');
  await writePostgresArchive(host.path('/var/lib'));
  await host.sh('mkdir -p "$1/project"; echo "$2" >"$1/config.yaml"; chown -R nobody: "$1"', home, config ?? '');
  const asUser = `cd ${home}/project; HOME=${home} exec setpriv --reuid=nobody --regid=nogroup --clear-groups "$@"`;
  const flotilla = (...args: readonly string[]): Promise<string> => host.sh(asUser, installedCommand, ...args);
  await installBuild(host, builds.earlier);
  await flotilla('up', '--detach', ...flags, ...(config === undefined ? [] : ['--config', `${home}/config.yaml`]));
  await flotilla('kubeconfig', '--merge');
  await flotilla('image', 'load', '/var/lib/postgres.tar');
  const kubectl = kubectlOn(host, 'default', `--kubeconfig=${home}/.kube/config`);
  const workload = await startWorkload(kubectl, { path: host.path('/var/lib/ledger'), pathOnNodes: '/var/lib/ledger' });
  await installBuild(host, builds.current);
  await flotilla('down');
  await flotilla('up', '--detach');
  return workload;
}

for (const commit of ['b6810ad7', 'd5fafbd2'] as const)
  void t.test(
    `an upgrade from ${commit} restarts each pod once, gracefully, and loses no data`,
    { skip },
    async (t) => {
      const workload = await startAndUpgrade(t, commit);
      await workload.check(t, { restarts: 1 });
    },
  );

void t.test('a local cluster with the keepPods setting is upgraded without restarting any pod', { skip }, async (t) => {
  const config = 'name: kept\nprocesses: one\nports: auto\nkubelets: [{name: node-1}]\nnodes: {keepPods: true}';
  const workload = await startAndUpgrade(t, 'd5fafbd2', { config });
  await workload.check(t, { restarts: 0 });
});

void t.test('a local cluster of format 0 with three store members is upgraded without a loss', { skip }, async (t) => {
  const workload = await startAndUpgrade(t, '3678cf01', { flags: ['--members', '3'] });
  await workload.check(t, { restarts: 1 });
});
