/**
 * Simulates recovery from a power failure: a cluster with the shipped `cell` configuration and 2,000 simulated nodes
 * with 4,000 pods all start at the same time. Like a kubelet after a reboot, each node connects with its own
 * certificate, lists and watches its Node, its pods and the Services, renews its Lease, and reports the status of the
 * node and of each pod. Meanwhile an administrator reads and writes with curl, using a new connection for each request.
 */
import { spawn } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as delay, setImmediate as nextTurn } from 'node:timers/promises';
import { type Pod, events, nodes, pods, services, timestamp } from '@flotilla/api';
import {
  type ApiClient,
  type ApiClientOptions,
  createApiClient,
  createInformer,
  createWorkQueue,
  loadKubeconfig,
  runWorkers,
} from '@flotilla/api-client';
import { type TaskGroup, createTaskGroup } from '@flotilla/base';
import { makeCertificate } from '@flotilla/base/certificate';
import { until } from '@flotilla/base/test/support/until';
import { startSimulatedNodes } from '@flotilla/simulated-nodes';
import { type Cluster, type Teardown, startCluster } from '#support/cluster.js';
import { adminClient, pollApi } from '#support/objects.js';
import { withScope } from '#support/scope.js';
import type { Benchmark } from '../benchmark.ts';
import { Samples } from '../samples.ts';

const podsPerNode = 2;
const namePrefix = 'machine-';
/**
 * How long to observe the cluster after the restart. It exceeds the sum of the cluster's election TTL and node grace
 * period, so that any node wrongly marked NotReady is noticed.
 */
const observedMs = 75_000;

interface Machine {
  readonly ordinal: number;
  readonly name: string;
  readonly access: ApiClientOptions;
}

export const benchmark: Benchmark = {
  runs: 1,
  run: ({ runs, scale = 1, say }) =>
    withScope(async (scope) => {
      const cluster = await startCluster(scope, { shipped: 'cell' });
      const machines = await machinesOf(cluster, Math.ceil(2000 * scale));
      const api = await adminClient(cluster);
      let fleet = createTaskGroup();
      scope.teardown(() => fleet.close());
      await populate(cluster, machines);
      say(`${machines.length} nodes have their pods`);

      const samples = new Samples();
      const side = 'flotilla';
      const atMost = (bound: number) => ({ of: 'max', is: 'at most', bound }) as const;
      for (let run = 0; run < runs; run++) {
        await Promise.all([fleet.close(), cluster.stop()]);
        // Create the clients before the timed part. Loading a private key takes milliseconds, which real machines spend
        // in parallel but this process spends sequentially.
        const clients = new Map(machines.map((machine) => [machine, createApiClient(machine.access)]));
        const started = cluster.start();
        await until('the API server answers', () =>
          api
            .resource(services)
            .list()
            .then(Boolean, () => false),
        );
        const stopAdministrator = await startAdministrator(scope, cluster);
        const [startMs, observed] = [performance.now(), delay(observedMs)];
        fleet = createTaskGroup();
        await Promise.all([started, bootAll(clients, fleet)]);
        samples.add({ name: 'until all nodes have reported', side, unit: 's' }, (performance.now() - startMs) / 1000);
        for (const ms of await stopAdministrator())
          samples.add({ name: "an administrator's call", side, unit: 'ms', goal: atMost(1000) }, ms);
        await observed;
        await pollApi('no node has a taint, which would evict its pods later', async () =>
          (await api.resource(nodes).list()).items.every(({ spec }) => !spec.taints?.length),
        );
        const { items } = await api.resource(pods).list({ namespace: 'default' });
        const lost = machines.length * podsPerNode - items.filter((pod) => !pod.metadata.deletionTimestamp).length;
        const silent = await api.resource(events).list({ fieldSelector: 'reason=NodeNotReady' });
        samples.add({ name: 'pods evicted', side, unit: 'times', goal: atMost(0) }, lost);
        samples.add({ name: 'NodeNotReady events so far', side, unit: 'times' }, silent.items.length);
        say(`storm ${run + 1} is over`);
      }
      return samples.rows();
    }),
};

/**
 * Returns the name, credentials and API server address of `count` simulated machines. The machines are spread over the
 * API servers and connect to them directly, because a real machine runs its own API load balancer and does not use the
 * one in `flotilla up`.
 */
async function machinesOf(cluster: Cluster, count: number): Promise<readonly Machine[]> {
  const read = (file: string): string => readFileSync(join(dirname(cluster.kubeconfig), 'pki', file), 'utf8');
  const authority = { certificate: read('ca.crt'), key: read('ca.key') };
  const validity = { notBefore: new Date(), notAfter: new Date(Date.now() + 86_400_000) };
  const { apiServers } = cluster.running();
  return Promise.all(
    Array.from({ length: count }, async (_, ordinal): Promise<Machine> => {
      const name = `${namePrefix}${ordinal}`;
      const subject = { commonName: `system:node:${name}`, organization: 'system:nodes' };
      const pair = await makeCertificate({ subject, purpose: { type: 'client' }, ...validity }, authority);
      const tls = { ca: authority.certificate, cert: pair.certificate, key: pair.key };
      const server = `https://${apiServers[ordinal % apiServers.length]?.endpoint}`;
      return { ordinal, name, access: { server, tls, transport: 'grpc', grpcEngine: 'builtin' } };
    }),
  );
}

/**
 * Registers the nodes, creates their pods and waits until no pod is Pending. All nodes share one connection here to
 * make the setup faster.
 */
async function populate(cluster: Cluster, machines: readonly Machine[]): Promise<void> {
  const access = await loadKubeconfig(cluster.kubeconfig);
  const client = createApiClient({ ...access, transport: 'grpc', grpcEngine: 'builtin' }).withBatchedWrites();
  const simulated = startSimulatedNodes({ client, count: machines.length, namePrefix });
  try {
    await simulated.ready;
    const left = machines.flatMap(podsOf);
    while (left.length > 0) await Promise.all(left.splice(0, 100).map((pod) => client.resource(pods).create(pod)));
    const pending = { namespace: 'default', fieldSelector: 'status.phase=Pending', limit: 1 };
    await pollApi('all pods run', async () => (await client.resource(pods).list(pending)).items.length === 0);
  } finally {
    await simulated.close();
    client.close();
  }
}

function podsOf({ name }: Machine): readonly Pod[] {
  return Array.from({ length: podsPerNode }, (_, index) => ({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: `${name}-${index}`, namespace: 'default' },
    spec: { nodeName: name, containers: [{ name: 'main', image: 'none' }] },
  }));
}

/**
 * Starts one simulated node, which runs until `fleet` is closed. Resolves once the node has reported its own status and
 * that of its pods.
 */
function boot(machine: Machine, client: ApiClient, fleet: TaskGroup): Promise<void> {
  const { ordinal, name } = machine;
  const node = startSimulatedNodes({ client, count: 1, namePrefix, firstOrdinal: ordinal });
  createInformer(client, services, {}).start(fleet);
  const unreported = new Set([name, ...podsOf(machine).map(({ metadata }) => metadata.name)]);
  const queue = createWorkQueue({});
  void node.ready.then(() => unreported.forEach((key) => queue.add(key)));
  return new Promise((resolve) => {
    const reconcile = async (key: string): Promise<void> => {
      const time = { [key === name ? 'lastHeartbeatTime' : 'lastTransitionTime']: timestamp(Date.now()) };
      const body = { status: { conditions: [{ type: 'Ready', status: 'True', ...time }] } };
      const patch = { type: 'application/strategic-merge-patch+json', body } as const;
      if (key === name) await client.resource(nodes).patch({ name }, patch, { subresource: 'status' });
      else await client.resource(pods).patch({ namespace: 'default', name: key }, patch, { subresource: 'status' });
      unreported.delete(key);
      if (unreported.size === 0) resolve();
    };
    fleet.run(name, async (signal) => {
      await runWorkers(queue, { workers: unreported.size, reconcile, signal });
      await node.close();
      client.close();
    });
  });
}

/**
 * Starts all simulated nodes. It yields to the event loop after every 100 nodes, so that nodes that have already
 * connected can send their TLS ClientHello.
 */
async function bootAll(clients: ReadonlyMap<Machine, ApiClient>, fleet: TaskGroup): Promise<void> {
  const booted: Promise<void>[] = [];
  for (const [machine, client] of clients) if (booted.push(boot(machine, client, fleet)) % 100 === 0) await nextTurn();
  await Promise.all(booted);
}

/**
 * Starts a shell loop that alternates list and patch requests as an administrator. It runs in a separate process
 * because this one is busy simulating nodes.
 * @returns a function that stops the loop and returns the duration of each request in milliseconds, or Infinity for a
 *   failed request
 */
async function startAdministrator(scope: Teardown, cluster: Cluster): Promise<() => Promise<readonly number[]>> {
  const { server, tls } = await loadKubeconfig(cluster.kubeconfig);
  for (const file of ['ca', 'cert', 'key'] as const)
    writeFileSync(join(cluster.directory, file), tls?.[file] ?? '', { mode: 0o600 });
  const curl = `curl -s -m60 -o/dev/null -w'%{http_code} %{time_total}\\n' --cacert ca --cert cert --key key ${server}/api/v1`;
  const patch = `-XPATCH -H'content-type: application/merge-patch+json' -d'{"metadata":{"labels":{"n":"'$((n += 1))'"}}}'`;
  const script = `while sleep 0.2; do ${curl}/nodes?limit=50; ${curl}/namespaces/kube-public ${patch}; done`;
  const child = spawn('sh', ['-c', script], { cwd: cluster.directory, stdio: ['ignore', 'pipe', 'inherit'] });
  scope.teardown(() => void child.kill());
  const output = text(child.stdout);
  return async () => {
    child.kill();
    const calls = (await output).trim().split('\n');
    return calls.map((call) => (call.startsWith('200 ') ? Number(call.slice(4)) * 1000 : Infinity));
  };
}
