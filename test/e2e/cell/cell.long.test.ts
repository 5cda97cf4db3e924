/**
 * Tests the shipped cluster configuration `cell`: the examples in docs/guides/borg.md, its priority bands, and the
 * failures that it must survive. A full-size test run uses the configuration unchanged. A small test run starts the
 * cluster in one process, with all store members but only one replica of every other component.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { type Pod, configMaps, nodes, pods } from '@flotilla/api';
import { fullSizeOnly, sized } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import { shippedConfig } from '@flotilla/cluster';
import { loadClusterConfig } from '@flotilla/local-cluster';
import { startSimulatedNodes } from '@flotilla/simulated-nodes';
import t, { type Test } from 'tap';
import { type Cluster, type ClusterShape, flotillaCommand, startCluster } from '../../support/cluster.ts';
import { adminClient, kubectlOutput, leadingStore, listPods, pollApi, untilReady } from '../../support/objects.ts';
import { missingTools } from '../../support/tools.ts';

const inPackage = (path: string): string => fileURLToPath(new URL(`../../../${path}`, import.meta.url));

/** Extracts each `$ command` from the console blocks of a Markdown page, with the lines that the command must print. */
function examplesOf(page: string): readonly { readonly command: string; readonly lines: readonly string[] }[] {
  const blocks = [...page.matchAll(/^```console\n(.*?)^```/gms)].map(([, block]) => block).join('');
  const [, ...examples] = blocks.split(/^\$ /m).map((example) => example.split('\n').filter(Boolean));
  return examples.map(([command = '', ...lines]) => ({ command, lines }));
}

function patternOf(line: string): RegExp {
  const literal = line.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');
  return new RegExp(literal.replace(/ *… */g, '.*').replace(/ +/g, ' +'));
}

/** Runs the page's command for the second terminal until the test ends, and then deletes its nodes and the jobs. */
function startNodesOf(t: Test, page: string, cluster: Cluster): void {
  const flags = /^flotilla (nodes .*) --kubeconfig/m.exec(page)?.[1]?.split(' ') ?? [];
  const command = [flotillaCommand, ...flags, '--kubeconfig', cluster.running().kubeconfig];
  const child = spawn(process.execPath, command, { cwd: cluster.directory, stdio: 'ignore' });
  const ended = once(child, 'exit');
  t.teardown(async () => {
    await cluster.shell('kubectl delete jobs training larger --cascade=foreground');
    child.kill();
    await ended;
    await cluster.shell('kubectl delete nodes -l rack');
  });
}

async function testTwoDeadMembers(t: Test, cluster: Cluster): Promise<void> {
  const api = await adminClient(cluster);
  const write = (name: string) =>
    api
      .resource(configMaps)
      .patch(
        { namespace: 'default', name },
        { type: 'application/apply-patch+yaml', body: { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name } } },
      );
  const { metadata } = await write('before');
  const leader = await leadingStore(cluster);
  // Freeze two store members, including the leader, until a write has succeeded, and kill them only then, because the
  // supervisor would restart a killed member immediately.
  const dead = [leader, leader === 'store-1' ? 'store-2' : 'store-1'];
  const pids = dead.map((name) => cluster.pidOf(name));
  for (const pid of pids) process.kill(pid, 'SIGSTOP');
  try {
    await pollApi('a write is acknowledged', () => write('after').then(Boolean, () => false));
    t.equal((await api.resource(configMaps).get(metadata)).metadata.uid, metadata.uid);
  } finally {
    for (const pid of pids) process.kill(pid, 'SIGKILL');
  }
  await Promise.all(dead.map((name, i) => cluster.untilBack(name, pids[i] ?? 0)));
}

await t.test(
  'a cluster started from the bundled "cell" configuration, which is modeled on Google\'s Borg, works as docs/guides/borg.md describes',
  { skip: missingTools('kubectl', 'etcdctl') },
  async (t) => {
    const cell = loadClusterConfig(shippedConfig('cell'));
    const [apiServers, kubelets] = [cell.apiServers.slice(0, 1), cell.kubelets.slice(0, 1)];
    const store = { ...cell.store, heartbeatIntervalMs: 1000, electionTimeoutMs: 10_000 };
    const small = {
      ...cell,
      store,
      electionTtlSeconds: 120,
      processes: 'one',
      apiServers,
      kubelets,
      schedulers: 1,
      controllers: 1,
      dns: 1,
    };
    const cluster = await startCluster(
      t,
      sized<ClusterShape>({ small: { shipped: 'cell', config: small }, full: { shipped: 'cell' } }),
    );
    const api = await adminClient(cluster);

    await t.test('every example of docs/guides/borg.md prints what the page shows', async (t) => {
      symlinkSync(inPackage('examples'), join(cluster.directory, 'examples'));
      const outputOf = async (command: string): Promise<string> => {
        // Do not run this command again: the test fixture has already started the cluster, in the foreground, so use its
        // output.
        if (command === 'flotilla up --config cell --detach') return cluster.printed();
        const { stdout, stderr } = await cluster.shell(
          command.replace(/^flotilla/, `'${process.execPath}' '${flotillaCommand}'`),
        );
        return stdout + stderr;
      };
      const page = readFileSync(inPackage('docs/guides/borg.md'), 'utf8');
      for (const { command, lines } of examplesOf(page)) {
        if (command === 'flotilla simulate -f examples/borg/training.yaml') startNodesOf(t, page, cluster);
        const missing = (output: string): readonly string[] => lines.filter((line) => !patternOf(line).test(output));
        let output = '';
        // The assertion runs in `finally`, so that after a timeout it shows what the command printed.
        await until(command, async () => missing((output = await outputOf(command))).length, {
          equals: 0,
          pauseMs: 500,
        }).finally(() => t.strictSame(missing(output), [], command, { output }));
      }
    });

    await t.test(
      'in a Borg-style cluster, production pods preempt the pods of the lowest PriorityClass first, and are never preempted themselves',
      async (t) => {
        const node = startSimulatedNodes({ client: api, count: 1, namePrefix: 'full-', cpu: '1500m' });
        t.teardown(() => node.close());
        const create = (name: string, priorityClassName: string, cpu = '500m', namespace = 'default'): Promise<Pod> => {
          const containers = [{ name: 'main', image: 'none', resources: { requests: { cpu, memory: '1Mi' } } }];
          const spec = { priorityClassName, containers, nodeSelector: { 'kubernetes.io/hostname': 'full-0' } };
          const metadata = { name, namespace, labels: { app: 'bands' } };
          return api.resource(pods).create({ apiVersion: 'v1', kind: 'Pod', metadata, spec });
        };
        const untilOnly = (...names: readonly string[]): Promise<void> =>
          pollApi(`only ${names.join(', ')} run`, async () => {
            const bound = (await listPods(cluster, 'app=bands')).filter(({ spec }) => spec.nodeName);
            return bound.map(({ metadata }) => metadata.name).join() === names.join();
          });
        const rejectionOf = async (name: string): Promise<string | undefined> => {
          let message: string | undefined;
          await pollApi(`${name} is rejected for lack of room`, async () => {
            const { status } = await api.resource(pods).get({ namespace: 'default', name });
            message = status?.conditions?.find(({ type }) => type === 'PodScheduled')?.message;
            return message !== undefined;
          });
          return message;
        };
        await Promise.all([create('batch', 'batch'), create('free', 'best-effort'), create('prod-1', 'production')]);
        await untilReady(cluster, 3, 'app=bands');
        await create('late', 'batch');
        t.match(await rejectionOf('late'), /preemptionPolicy=Never/);
        await create('prod-2', 'production');
        await untilOnly('batch', 'prod-1', 'prod-2');
        await create('prod-3', 'production');
        await untilOnly('prod-1', 'prod-2', 'prod-3');
        await create('monitor', 'monitoring');
        t.match(await rejectionOf('monitor'), /No preemption victims found/);
        await t.rejects(create('greedy', 'production', '4'), /exceeded quota: production/);
        await t.rejects(create('impostor', 'system-cluster-critical'), /insufficient quota/);
        await t.resolves(create('agent', 'system-node-critical', '0', 'kube-system'));
        await kubectlOutput(cluster, 'delete', 'pods', '-A', '-l', 'app=bands', '--force');
        await node.close();
        await api.resource(nodes).delete({ name: 'full-0' });
      },
    );

    await t.test(
      'a Borg-style cluster keeps accepting writes while two store members, including the leader, are down',
      fullSizeOnly,
      (t) => testTwoDeadMembers(t, cluster),
    );

    await t.test(
      'restarting a Borg-style cluster keeps edits to a preconfigured ResourceQuota, and recreates a deleted preconfigured PriorityClass',
      fullSizeOnly,
      async (t) => {
        await kubectlOutput(cluster, 'patch', 'quota', 'batch', '-p', '{"spec": {"hard": {"requests.cpu": "3"}}}');
        await kubectlOutput(cluster, 'delete', 'priorityclass', 'batch');
        await cluster.stop();
        await cluster.start();
        await until('it is up again', () => cluster.printed().split('is up after').length, { equals: 3 });
        t.match(
          await kubectlOutput(cluster, 'get', 'quota,priorityclass', 'batch'),
          /requests.cpu: 0\/3,.*batch +5000/s,
        );
      },
    );
  },
);
