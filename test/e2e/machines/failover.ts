/**
 * This file injects faults into the machines that run the `web` Deployment. The failover tests and the failover
 * benchmark both use it.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { findCondition, leases, nodes, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import type { Test } from 'tap';
import { startHttpLoad } from './http-load.ts';
import { type Machine, type MachineCluster, adminClient, eventually, stateDirectory } from './machines.ts';
import { kubectlOn, namespace, podsOn, readyPods, webObjects, webTemplate } from './web-workload.ts';

/**
 * How long to watch for pod evictions after a fault, in milliseconds. It is longer than the node grace period plus a
 * leader election.
 */
export const watchMs = 26_000;

/** Runs a pod of the Deployment `web` and one of the StatefulSet `db` on each machine. The cluster must have `busyboxImage`. */
export async function deployOnAllMachines({ servers, worker, api }: MachineCluster): Promise<void> {
  const names = [...servers, worker].map(({ host }) => host.name);
  // The StatefulSet's pods have no termination grace period, which is the hardest case for ensuring that a pod never
  // runs on two nodes at once.
  const db = {
    replicas: 4,
    podManagementPolicy: 'Parallel',
    selector: { matchLabels: { app: 'db' } },
    template: webTemplate('db', names),
  };
  await kubectlOn(servers[0].host).apply(...webObjects(names), {
    apiVersion: 'apps/v1',
    kind: 'StatefulSet',
    metadata: { name: 'db' },
    spec: db,
  });
  await Promise.all(['web', 'db'].map((app) => podsOn(api, app, names)));
}

/**
 * Returns one line for each pod, with its UID, deletion timestamp and restart count. Comparing two results shows
 * whether any pod was replaced or restarted.
 */
export async function podStates(api: ApiClient): Promise<readonly string[]> {
  const { items } = await api.resource(pods).list({ namespace });
  return items.map(
    ({ metadata, status }) =>
      `${metadata.uid} ${metadata.deletionTimestamp} ${status?.containerStatuses?.[0]?.restartCount}`,
  );
}

export async function restart(machine: Machine): Promise<void> {
  await machine.daemon.stop();
  machine.start();
  await machine.ready();
}

/** Returns the server whose controller manager is the elected leader. */
export async function findLeadingServer({ api, servers }: Pick<MachineCluster, 'api' | 'servers'>): Promise<Machine> {
  const { spec } = await api.resource(leases).get({ namespace: 'kube-system', name: 'kube-controller-manager' });
  return servers.find(({ host }) => spec?.holderIdentity === `controllers-${host.name}`) ?? servers[0];
}

/**
 * Transfers the store's leadership to the member on the given machine. This sets up the worst case for a power loss:
 * one server that leads both the controllers and the store.
 */
export async function leadStore({ host }: Machine): Promise<void> {
  await host.sh(
    `. ${stateDirectory}/etcdctl.env
    id=$(etcdctl member list | awk -F ', ' -v name="$1" '$3 == name { print $1 }')
    ETCDCTL_ENDPOINTS=$(etcdctl member list | awk -F ', ' '{ print $5 }' | paste -sd ,) etcdctl move-leader "$id"`,
    host.name,
  );
}

export async function pauseLeaderAndWorker(cluster: MachineCluster): Promise<void> {
  for (const { host } of [await findLeadingServer(cluster), cluster.worker]) {
    const resume = await host.pause();
    await delay(5_000);
    await resume();
  }
}

export async function killLeadersApiServer(cluster: MachineCluster): Promise<void> {
  const victim = await findLeadingServer(cluster);
  await victim.host.sh(`kill -9 ${victim.processOf('control-plane')?.pid}`);
}

export function machineAddresses(machines: readonly Machine[]): readonly string[] {
  return machines.map(({ host }) => host.address);
}

export interface PowerLoss {
  readonly victim: Machine;
  /** One of the servers that are still running. */
  readonly survivor: Machine;
  /**
   * Seconds from the power loss to the start of the last failed request. Requests go only to the surviving machines.
   */
  readonly errorSeconds: number;
  /** Seconds from the power loss until all pods of the `web` Deployment were Ready on the surviving machines. */
  readonly movedSeconds: number;
  /** A text that says when each stage of the failover was reached, which shows where a slow failover lost its time. */
  readonly stages: string;
}

/** Describes a failover with the times that the cluster has recorded, in whole seconds after `cutAtMs`. */
async function describeStages(api: ApiClient, victim: Machine, cutAtMs: number): Promise<string> {
  const electedAt = async (name: string) =>
    (await api.resource(leases).get({ namespace: 'kube-system', name })).spec?.acquireTime;
  const node = await api.resource(nodes).get({ name: victim.host.name });
  const pod = (await readyPods(api, 'web')).find(
    ({ metadata }) => Date.parse(metadata.creationTimestamp ?? '') > cutAtMs,
  );
  const stages = {
    'controllers elected': await electedAt('kube-controller-manager'),
    'scheduler elected': await electedAt('kube-scheduler'),
    'node unreachable': findCondition(node, 'Ready')?.lastTransitionTime,
    'pod created': pod?.metadata.creationTimestamp,
    'pod scheduled': pod && findCondition(pod, 'PodScheduled')?.lastTransitionTime,
    'pod Ready': pod && findCondition(pod, 'Ready')?.lastTransitionTime,
  };
  return Object.entries(stages)
    .map(([stage, time]) => `${stage} at ${Math.round((Date.parse(time ?? '') - cutAtMs) / 1000)} s`)
    .join(', ');
}

/**
 * Powers off the machine of the leading controller manager, and measures how long the cluster takes to recover. The
 * `web` Deployment must have a pod on each machine. The machine is not powered on again.
 */
export async function cutLeadersPower(cluster: MachineCluster): Promise<PowerLoss> {
  const machines = [...cluster.servers, cluster.worker];
  const victim = await findLeadingServer(cluster);
  const survivors = machines.filter((machine) => machine !== victim);
  const [survivor = victim] = survivors;
  const api = await adminClient(cluster.hosts, survivor);
  const [startMs, cutAtMs] = [performance.now(), Date.now()];
  const load = startHttpLoad(cluster.hosts, { addresses: machineAddresses(survivors) });
  try {
    await victim.host.powerOff();
    await eventually('the pods are Ready elsewhere', async () => {
      const ready = await readyPods(api, 'web');
      return ready.filter(({ spec }) => spec.nodeName !== victim.host.name).length === machines.length;
    });
    const movedSeconds = (performance.now() - startMs) / 1000;
    await load.stop();
    const errorSeconds = (Math.max(startMs, ...load.failures.map(({ atMs }) => atMs)) - startMs) / 1000;
    return { victim, survivor, errorSeconds, movedSeconds, stages: await describeStages(api, victim, cutAtMs) };
  } finally {
    await load.stop();
  }
}

/**
 * Powers off the machine of the leading controller manager, checks that its pods move, and powers it on again. Call
 * {@link deployOnAllMachines} first.
 */
export async function testPowerLoss(t: Test, cluster: MachineCluster): Promise<PowerLoss> {
  const loss = await cutLeadersPower(cluster);
  const { victim, survivor } = loss;
  const client = await adminClient(cluster.hosts, survivor);
  t.equal((await readyPods(client, 'db')).length, 3, "the Deployment's pod has moved, and the StatefulSet's waits");
  const kubectl = kubectlOn(survivor.host);
  await kubectl('taint', 'node', victim.host.name, 'node.kubernetes.io/out-of-service:NoExecute');
  await eventually(
    'it moves once the machine is said to be off',
    async () => (await readyPods(client, 'db')).length === 4,
  );

  await kubectl('taint', 'node', victim.host.name, 'node.kubernetes.io/out-of-service-');
  await victim.host.powerOn();
  victim.start();
  await victim.ready();
  const names = [...cluster.servers, cluster.worker].map(({ host }) => host.name);
  await t.resolves(podsOn(client, 'web', names), 'work returns to the machine');
  return loss;
}
