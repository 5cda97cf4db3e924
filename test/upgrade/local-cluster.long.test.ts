/**
 * Tests that an ordinary user can upgrade a local cluster that the previous release has created, and downgrade it
 * again, as docs/upgrading.md describes.
 */
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import { kubectlOn } from '../e2e/machines/web-workload.ts';
import { postgresMissing, writePostgresArchive } from '../e2e/workloads/postgres.ts';
import { hostsMissing, openHosts } from '../hosts/hosts.ts';
import { skipWithout } from '../tools/programs.ts';
import { installBuild, installedCommand, prepareBuilds } from './builds.ts';
import { startWorkload } from './workload.ts';

const skip = fullSizeOnly.skip || hostsMissing() || postgresMissing || skipWithout('previous-release');
const home = '/var/lib/home';

/**
 * Starts a cluster of the previous release as `nobody`, and deploys the test workload from `workload.ts`.
 * @param config the text of its config file, if it has one
 */
async function startPreviousRelease(t: Test, config?: string) {
  const builds = await prepareBuilds(t);
  const hosts = await openHosts(t);
  const host = await hosts.add('laptop');
  await writePostgresArchive(host.path('/var/lib'));
  await host.sh('mkdir -p "$1/project"; echo "$2" >"$1/config.yaml"; chown -R nobody: "$1"', home, config ?? '');
  const asUser = `cd ${home}/project; HOME=${home} exec setpriv --reuid=nobody --regid=nogroup --clear-groups "$@"`;
  const flotilla = (...args: readonly string[]): Promise<string> => host.sh(asUser, installedCommand, ...args);
  await installBuild(host, builds.previous);
  await flotilla('up', '--detach', ...(config === undefined ? [] : ['--config', `${home}/config.yaml`]));
  await flotilla('kubeconfig', '--merge');
  await flotilla('image', 'load', '/var/lib/postgres.tar');
  const kubectl = kubectlOn(host, 'default', `--kubeconfig=${home}/.kube/config`);
  const workload = await startWorkload(kubectl, { path: host.path('/var/lib/ledger'), pathOnNodes: '/var/lib/ledger' });
  const install = (build: string): Promise<void> => installBuild(host, build);
  return { builds, flotilla, install, workload };
}

void t.test('a local cluster that runs a database can be upgraded from the previous release', { skip }, async (t) => {
  const { builds, flotilla, install, workload } = await startPreviousRelease(t);

  await t.test(
    'upgrading a local cluster with flotilla down and up restarts each pod once, gracefully, and loses no data',
    async (t) => {
      await install(builds.current);
      t.match(await flotilla('down'), /runs an earlier version, so this command stops its pods \(up to 120 s\)/);
      await flotilla('up', '--detach');
      await workload.check(t, { restarts: 1 });
    },
  );

  await t.test('an upgraded local cluster can be downgraded to the previous release, and keeps its data', async (t) => {
    const stateBase = (await flotilla('kubeconfig', '--path')).replace(/\/single\/kubeconfig$/, '');
    await flotilla('down');
    await install(builds.previous);
    await flotilla('up', '--detach', '--state-dir', stateBase);
    await workload.check(t, { restarts: 1 });
  });
});

void t.test('a local cluster with the keepPods setting is upgraded without restarting any pod', { skip }, async (t) => {
  const config = 'name: kept\nprocesses: one\nports: auto\nkubelets: [{name: node-1}]\nnodes: {keepPods: true}';
  const { builds, flotilla, install, workload } = await startPreviousRelease(t, config);
  const steps = [
    ['from the previous release to this build', builds.current],
    ['from this build to another build of this release', builds.other],
  ] as const;
  for (const [title, build] of steps) {
    await t.test(`no pod restarts during an upgrade ${title}`, async (t) => {
      await install(build);
      await flotilla('down');
      await flotilla('up', '--detach');
      await workload.check(t, { restarts: 0 });
    });
  }
});
