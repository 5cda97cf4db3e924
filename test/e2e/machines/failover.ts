/** Faults of the machines that run `web`, for the test of the timings and for their benchmark. */
import { setTimeout as delay } from 'node:timers/promises';
import { leases, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { startHttpLoad } from './http-load.ts';
import { type Machine, type MachineCluster, adminClient, eventually } from './machines.ts';
import { namespace, readyPods } from './web-workload.ts';

/** Longer than a grace period and an election. */
export const watchMs = 16_000;

/** Each pod with its restarts. */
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

/** The server whose controller manager leads. */
export async function leaderOf({ api, servers }: MachineCluster): Promise<Machine> {
  const { spec } = await api.resource(leases).get({ namespace: 'kube-system', name: 'kube-controller-manager' });
  return servers.find(({ host }) => spec?.holderIdentity === `controllers-${host.name}`) ?? servers[0];
}

export async function pauseLeaderAndWorker(cluster: MachineCluster): Promise<void> {
  for (const { host } of [await leaderOf(cluster), cluster.worker]) {
    const resume = await host.pause();
    await delay(5_000);
    await resume();
  }
}

export async function killLeadersApiServer(cluster: MachineCluster): Promise<void> {
  const victim = await leaderOf(cluster);
  await victim.host.sh(`kill -9 ${victim.processOf('control-plane')?.pid}`);
}

export function addressesOf(machines: readonly Machine[]): readonly string[] {
  return machines.map(({ host }) => host.address);
}

export interface PowerLoss {
  readonly victim: Machine;
  /** A server that is left. */
  readonly survivor: Machine;
  /** Until the last request that failed began, at the other machines' addresses. */
  readonly errorSeconds: number;
  /** Until `web` had all its pods Ready on the other machines. */
  readonly movedSeconds: number;
}

/** `web` must have a pod on each machine. The victim stays off. */
export async function cutLeadersPower(cluster: MachineCluster): Promise<PowerLoss> {
  const machines = [...cluster.servers, cluster.worker];
  const victim = await leaderOf(cluster);
  const survivors = machines.filter((machine) => machine !== victim);
  const [survivor = victim] = survivors;
  const api = await adminClient(cluster.hosts, survivor);
  const startMs = performance.now();
  const load = startHttpLoad(cluster.hosts, { addresses: addressesOf(survivors) });
  try {
    await victim.host.powerOff();
    await eventually('the pods are Ready elsewhere', async () => {
      const ready = await readyPods(api, 'web');
      return ready.filter(({ spec }) => spec.nodeName !== victim.host.name).length === machines.length;
    });
    const movedSeconds = (performance.now() - startMs) / 1000;
    await load.stop();
    const errorSeconds = (Math.max(startMs, ...load.failures.map(({ atMs }) => atMs)) - startMs) / 1000;
    return { victim, survivor, errorSeconds, movedSeconds };
  } finally {
    await load.stop();
  }
}
