/**
 * The timings of `init` under faults, with default settings. The bounds hold on a machine that is not overloaded, so the faults are
 * injected only at full size; each result shows what was measured.
 */
import { get } from 'node:http';
import { setTimeout as delay } from 'node:timers/promises';
import { leases, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { timeoutSignal } from '@flotilla/base';
import { sized } from '@flotilla/base/test/support/test-run';
import { machineTimings } from '@flotilla/cluster';
import t, { type Test } from 'tap';
import { type Hosts, hostsMissing, openHosts } from '../../hosts/hosts.ts';
import { type Machine, adminClient, eventually, startMachineCluster } from './machines.ts';
import { kubectlOn, namespace, podsOn, readyPods, webObjects, webPort, webTemplate } from './web-workload.ts';

/** Longer than a grace period and an election. */
const watchMs = 16_000;

/** Sends ten requests a second to each address, each on a new connection. `stop` returns when the failed ones began, in seconds. */
function startLoad(hosts: Hosts, addresses: readonly string[]): { stop(): Promise<readonly number[]> } {
  const startMs = performance.now();
  const failures: number[] = [];
  const requests: Promise<void>[] = [];
  const ask = async (host: string): Promise<void> => {
    const signal = timeoutSignal(1_000);
    const socket = await hosts.sockets.dial({ host, port: webPort }, { signal });
    await new Promise((resolve, reject) => {
      get({ createConnection: () => socket, signal }, (response) => response.resume().once('end', resolve)).on(
        'error',
        reject,
      );
    });
  };
  const timer = setInterval(() => {
    const seconds = Math.round((performance.now() - startMs) / 100) / 10;
    for (const address of addresses) requests.push(ask(address).catch(() => void failures.push(seconds)));
  }, 100);
  return {
    async stop() {
      clearInterval(timer);
      await Promise.all(requests);
      return failures;
    },
  };
}

/** Each pod with its restarts. */
async function podStates(api: ApiClient): Promise<readonly string[]> {
  const { items } = await api.resource(pods).list({ namespace });
  return items.map(
    ({ metadata, status }) =>
      `${metadata.uid} ${metadata.deletionTimestamp} ${status?.containerStatuses?.[0]?.restartCount}`,
  );
}

async function restart(machine: Machine): Promise<void> {
  await machine.daemon.stop();
  machine.start();
  await machine.ready();
}

void t.test('the timings leave room for a pause of 5 s, and for a move within 20 s', async (t) => {
  const { monitorGraceSeconds: grace, electionTtlSeconds, podEvictionSeconds } = machineTimings;
  const [heartbeatSeconds, storeElectionSeconds, podStartSeconds] = [grace / 4, 3, 3];
  t.ok(5 + heartbeatSeconds + 1 < grace + podEvictionSeconds);
  t.ok(storeElectionSeconds + electionTtlSeconds + grace + podEvictionSeconds + podStartSeconds < 20);
});

if (sized({ small: false, full: true })) void t.test('faults of machines', { skip: hostsMissing() }, testFaults);

async function testFaults(t: Test): Promise<void> {
  const hosts = await openHosts(t);
  const { servers, worker, api } = await startMachineCluster(hosts);
  const machines = [...servers, worker];
  const names = machines.map(({ host }) => host.name);
  const addressesOf = (some: readonly Machine[]) => some.map(({ host }) => host.address);
  for (const { host } of machines) await host.sh('flotilla image load "$1"', await hosts.busyboxArchive());
  // Its pods have no grace period, which makes it hardest to keep them from running twice.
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
  const before = await podStates(api);
  const leader = async (): Promise<Machine> => {
    const { spec } = await api.resource(leases).get({ namespace: 'kube-system', name: 'kube-controller-manager' });
    return servers.find(({ host }) => spec?.holderIdentity === `controllers-${host.name}`) ?? servers[0];
  };

  await t.test('a pause of 5 s, of the leader and of a worker, moves no pod', async (t) => {
    for (const { host } of [await leader(), worker]) {
      const resume = await host.pause();
      await delay(5_000);
      await resume();
    }
    await delay(watchMs);
    t.same(await podStates(api), before);
  });

  await t.test('a killed API server moves no pod', async (t) => {
    const victim = await leader();
    await victim.host.sh(`kill -9 ${victim.processOf('control-plane')?.pid}`);
    await delay(watchMs);
    t.same(await podStates(api), before);
  });

  await t.test(
    'a restart of each machine in turn, then of all servers, restarts no pod and fails no request',
    async (t) => {
      const load = startLoad(hosts, addressesOf(machines));
      for (const machine of machines) await restart(machine);
      await Promise.all(servers.map(restart));
      await delay(watchMs);
      t.same(await load.stop(), []);
      t.same(await podStates(api), before);
    },
  );

  await t.test("the leader's machine loses power", async (t) => {
    const victim = await leader();
    const survivors = machines.filter((machine) => machine !== victim);
    const [survivor = victim] = survivors;
    const client = await adminClient(hosts, survivor);
    const startMs = performance.now();
    const load = startLoad(hosts, addressesOf(survivors));
    await victim.host.powerOff();
    await eventually('the pods are Ready elsewhere', async () => {
      const ready = await readyPods(client, 'web');
      return ready.filter(({ spec }) => spec.nodeName !== victim.host.name).length === names.length;
    });
    const movedSeconds = (performance.now() - startMs) / 1000;
    const lastFailure = Math.max(0, ...(await load.stop()));
    t.ok(lastFailure < 5, `the Service answers without errors after ${lastFailure} s`);
    t.ok(movedSeconds < 20, `the Deployment's pods are Ready elsewhere after ${movedSeconds.toFixed(1)} s`);

    t.equal((await readyPods(client, 'db')).length, 3, "the StatefulSet's pod waits");
    const kubectl = kubectlOn(survivor.host);
    await kubectl('taint', 'node', victim.host.name, 'node.kubernetes.io/out-of-service:NoExecute');
    await eventually(
      'it moves once the machine is said to be off',
      async () => (await readyPods(client, 'db')).length === 4,
    );

    await kubectl('taint', 'node', victim.host.name, 'node.kubernetes.io/out-of-service-');
    await victim.host.powerOn();
    victim.start();
    await t.resolves(podsOn(client, 'web', names), 'work returns to the machine');
  });
}
