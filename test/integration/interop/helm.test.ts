/**
 * Tests the unmodified Helm 4 against a cluster, through the whole life cycle of a release. The test chart has a hook
 * that is a Job, and a Helm test that is a pod.
 */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { fullSizeOnly } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import { type Cluster, type Output, longTimeouts, startCluster } from '../../support/cluster.ts';
import { kubernetesProgram, skipWithout } from '../../support/programs.ts';

const chart = fileURLToPath(new URL('../../../test/support/fixtures/chart/', import.meta.url));
const chartWithDefinitions = fileURLToPath(
  new URL('../../../test/support/fixtures/definitions-chart/', import.meta.url),
);
const skip = skipWithout('kubernetes');

interface Helm {
  readonly cluster: Cluster;
  /** Runs `helm` with these arguments in the cluster's directory. */
  run(...args: string[]): Promise<Output>;
}

async function startHelm(t: Test): Promise<Helm> {
  const cluster = await startCluster(t, {
    ...longTimeouts,
    processes: 'one',
    storeMembers: 1,
    apiServers: 1,
    kubelets: 1,
  });
  const { directory, kubeconfig } = cluster;
  const env = {
    ...process.env,
    KUBECONFIG: kubeconfig,
    HELM_CONFIG_HOME: join(directory, 'helm', 'config'),
    HELM_DATA_HOME: join(directory, 'helm', 'data'),
    HELM_CACHE_HOME: join(directory, 'helm', 'cache'),
  };
  return {
    cluster,
    run: (...args) =>
      new Promise((resolve) => {
        execFile(kubernetesProgram('helm'), args, { env, cwd: directory }, (error, stdout, stderr) => {
          resolve({ code: error ? 1 : 0, stdout, stderr });
        });
      }),
  };
}

t.test('Helm 4 manages releases in a cluster', { skip }, async (t) => {
  const { cluster, run } = await startHelm(t);

  await t.test('Helm installs, upgrades, tests, rolls back and uninstalls a release', async (t) => {
    const replicas = async (): Promise<string> => {
      await cluster.kubectl('rollout', 'status', 'deploy/one');
      const path = 'jsonpath={.spec.replicas} {.status.readyReplicas}';
      return (await cluster.kubectl('get', 'deploy/one', '-o', path)).stdout;
    };

    t.match(await run('install', 'one', chart), { code: 0, stdout: /STATUS: deployed/ });
    t.equal(await replicas(), '1 1');
    t.match(await run('upgrade', 'one', chart, '--set', 'replicaCount=2'), { code: 0, stdout: /REVISION: 2/ });
    t.equal(await replicas(), '2 2');
    t.match(await run('test', 'one', '--logs'), { code: 0, stdout: /Phase: +Succeeded[^]*tested/ });
    t.match(await run('rollback', 'one', '1'), { code: 0, stdout: /Rollback was a success/ });
    t.equal(await replicas(), '1 1');
    const { stdout } = await run('history', 'one', '-o', 'json');
    t.match(JSON.parse(stdout), [{ status: 'superseded' }, { status: 'superseded' }, { status: 'deployed' }]);
    t.match(await run('uninstall', 'one'), { code: 0, stdout: /release "one" uninstalled/ });
    const left = await cluster.kubectl('get', 'deploy,svc,ingress,hpa,job', '-o', 'name');
    t.equal(left.stdout.replace('service/kubernetes\n', ''), '');
  });

  await t.test(
    'Helm installs the default chart from `helm create`, with autoscaling and ingress enabled',
    fullSizeOnly,
    async (t) => {
      t.match(await run('create', 'made'), { code: 0 });
      const values = 'autoscaling.enabled=true,ingress.enabled=true';
      t.match(await run('install', 'made', './made', '--set', values), { code: 0, stdout: /STATUS: deployed/ });
      t.match(await run('uninstall', 'made'), { code: 0, stdout: /uninstalled/ });
    },
  );

  await t.test(
    'Helm installs a chart that contains a CRD and a custom resource, which the API server validates',
    async (t) => {
      const specOf = async (): Promise<string> =>
        (await cluster.kubectl('get', 'gadget/one', '-o', 'jsonpath={.spec.size} {.spec.colour}')).stdout;

      t.match(await run('install', 'one', chartWithDefinitions), { code: 0, stdout: /STATUS: deployed/ });
      t.equal(await specOf(), '1 green');
      t.match(await run('upgrade', 'one', chartWithDefinitions, '--set', 'size=2'), { code: 0, stdout: /REVISION: 2/ });
      t.equal(await specOf(), '2 green');
      const refused = await run('upgrade', 'one', chartWithDefinitions, '--set', 'size=0');
      t.match(refused, { code: 1, stderr: /spec.size in body should be greater than or equal to 1/ });
      t.match(await run('uninstall', 'one'), { code: 0, stdout: /release "one" uninstalled/ });
      t.equal((await cluster.kubectl('get', 'gadgets', '-o', 'name')).stdout, '', 'Helm keeps definitions');
    },
  );
});
