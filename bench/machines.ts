/**
 * Benchmarks a cluster created with `flotilla init` and `flotilla join` and default settings, on simulated hosts that
 * share this machine's cores. It measures startup time, idle resource use, and how faults affect a workload. Each run
 * uses a new cluster.
 */
import { setTimeout as delay } from 'node:timers/promises';
import {
  machineAddresses,
  cutLeadersPower,
  killLeadersApiServer,
  findLeadingServer,
  leadStore,
  pauseLeaderAndWorker,
  podStates,
  restart,
  watchMs,
} from '#e2e/machines/failover.js';
import { startHttpLoad } from '#e2e/machines/http-load.js';
import {
  type Machine,
  type MachineCluster,
  adminClient,
  createToken,
  eventually,
  describeMembers,
  printedJoinString,
  startMachine,
} from '#e2e/machines/machines.js';
import { kubectlOn, podsOn, webObjects } from '#e2e/machines/web-workload.js';
import type { Host } from '#support/hosts/host.js';
import type { Hosts } from '#support/hosts/hosts.js';
import type { Row } from './benchmark.ts';
import { benchmarkOnHosts } from './on-hosts.ts';
import { memoryOfRunning } from './proc.ts';

const settleMs = 60_000;
/**
 * How long idle CPU use is measured. It is a multiple of the period of every frequently running task, so that samples
 * are comparable.
 */
const measuredMs = 60_000;

/** Records one sample for a result row whose goal is "at most `bound`". */
type Note = (row: Pick<Row, 'name' | 'unit' | 'published'> & { readonly bound: number }, sample: number) => void;

export const benchmark = benchmarkOnHosts(3, async ({ runs, scale, say, samples, withHosts }) => {
  const note: Note = ({ bound, ...row }, sample) => {
    samples.add(
      { ...row, side: 'flotilla', goal: { of: bound === 0 ? 'max' : 'median', is: 'at most', bound } },
      sample,
    );
    say(`${row.name}: ${sample.toFixed(1)} ${row.unit}`);
  };
  for (let run = 0; run < runs; run++) {
    await withHosts(async (hosts) => {
      const cluster = await measureStart(hosts, note);
      await measureRest(cluster, scale, note);
      await measureFaults(cluster, note);
    });
  }
});

/**
 * Starts a cluster of three servers and records how long that takes. It then joins a worker, which is not included in
 * the measured time.
 */
async function measureStart(hosts: Hosts, note: Note): Promise<MachineCluster> {
  const [a, b, c, w] = await Promise.all([hosts.add('a'), hosts.add('b'), hosts.add('c'), hosts.add('w')]);
  // Mount an empty code cache on each host to simulate a fresh machine. The hosts share /tmp, so they would otherwise
  // reuse an existing cache.
  const emptyCache = 'mkdir -p -m 700 "$1"; mount -t tmpfs -o mode=700 tmpfs "$1"';
  await Promise.all([a, b, c, w].map((host) => host.sh(emptyCache, '/tmp/flotilla-code-0')));
  const startMs = performance.now();
  const first = startMachine(a, 'init');
  const workerToken = await printedJoinString(first);
  const join = async (host: Host): Promise<Machine> => startMachine(host, 'join', await createToken(first, 'server'));
  const servers = [first, ...(await Promise.all([join(b), join(c)] as const))] as const;
  // `ready()` waits for the success message of `flotilla init` or `flotilla join`, which is printed once the machine's
  // node is Ready.
  await Promise.all(servers.map((server) => server.ready()));
  await eventually(
    'the store has three voters',
    async () => (await describeMembers(first)).join() === 'a voter,b voter,c voter',
  );
  const name = 'three empty machines until three voters and Ready nodes';
  note({ name, unit: 's', bound: 30, published: 'k3d, one node: 20 s' }, (performance.now() - startMs) / 1000);
  const worker = startMachine(w, 'join', workerToken);
  await worker.ready();
  return { hosts, servers, worker, api: await adminClient(hosts, first) };
}

/**
 * Records the idle CPU and memory use of a server and of a worker. For the servers, it reports the highest value among
 * the three.
 */
async function measureRest({ servers, worker }: MachineCluster, scale: number, note: Note): Promise<void> {
  await delay(settleMs * scale);
  const roles = [
    { role: 'a server', machines: servers, megabytes: 300, percent: 5, published: 'k3s: 768 MB' },
    { role: 'a worker', machines: [worker], megabytes: 150, percent: 2, published: 'k3s: 256 MB' },
  ];
  await Promise.all(
    roles.map(async ({ role, machines, megabytes, percent, published }) => {
      const percents = await Promise.all(machines.map(({ host }) => cpuPercentOf(host, measuredMs * scale)));
      note({ name: `${role} at rest: CPU`, unit: '% of a core', bound: percent }, Math.max(...percents));
      const memory = { unit: 'MiB', bound: (megabytes * 1e6) / 2 ** 20 } as const;
      const used = machines.map(({ host }) => memoryOn(host));
      note({ name: `${role} at rest: PSS`, ...memory, published }, Math.max(...used.map(({ pssMiB }) => pssMiB)));
      note(
        { name: `${role} at rest: PSS if it shared no file with other hosts`, ...memory },
        Math.max(...used.map(({ aloneMiB }) => aloneMiB)),
      );
    }),
  );
}

async function cpuPercentOf(host: Host, forMs: number): Promise<number> {
  const before = { seconds: host.cpuSeconds(), atMs: performance.now() };
  await delay(forMs);
  return (100_000 * (host.cpuSeconds() - before.seconds)) / (performance.now() - before.atMs);
}

/**
 * Returns the total memory of a host's processes. `pssMiB` is too low, because the simulated hosts share the pages of
 * the Node.js binary. `aloneMiB` estimates the use on a separate machine, by counting the file-backed pages once in
 * full.
 */
function memoryOn(host: Host): { readonly pssMiB: number; readonly aloneMiB: number } {
  const processes = host.pids().flatMap((pid) => memoryOfRunning(pid) ?? []);
  const filesMiB = Math.max(...processes.map(({ rssMiB, anonymousMiB }) => rssMiB - anonymousMiB));
  return {
    pssMiB: processes.reduce((sum, { pssMiB }) => sum + pssMiB, 0),
    aloneMiB: processes.reduce((sum, { anonymousMiB }) => sum + anonymousMiB, filesMiB),
  };
}

async function measureFaults(cluster: MachineCluster, note: Note): Promise<void> {
  const { hosts, servers, worker, api } = cluster;
  const machines = [...servers, worker];
  const names = machines.map(({ host }) => host.name);
  await servers[0].host.sh('flotilla image load "$1"', await hosts.busyboxArchive());
  await kubectlOn(servers[0].host).apply(...webObjects(names));

  const countDisturbed = async (fault: string, inject: () => Promise<unknown>): Promise<void> => {
    await podsOn(api, 'web', names);
    const before = await podStates(api);
    await inject();
    await delay(watchMs);
    const after = await podStates(api);
    note(
      { name: `${fault}: pods moved or restarted`, unit: 'times', bound: 0 },
      before.filter((pod) => !after.includes(pod)).length,
    );
  };
  await countDisturbed('a pause of 5 s', () => pauseLeaderAndWorker(cluster));
  await countDisturbed('a killed API server', () => killLeadersApiServer(cluster));
  await countDisturbed('a restart of all servers', () => Promise.all(servers.map(restart)));

  const rolling = 'a restart of each machine in turn';
  const load = startHttpLoad(hosts, { addresses: machineAddresses(machines) });
  try {
    await countDisturbed(rolling, async () => {
      for (const machine of machines) await restart(machine);
    });
  } finally {
    await load.stop();
  }
  note({ name: `${rolling}: failed requests`, unit: 'times', bound: 0 }, load.failures.length);

  await podsOn(api, 'web', names);
  await leadStore(await findLeadingServer(cluster));
  const { errorSeconds, movedSeconds } = await cutLeadersPower(cluster);
  note(
    {
      name: 'power loss: until the Service answers without errors',
      unit: 's',
      bound: 5,
      published: 'Kubernetes: 50 s',
    },
    errorSeconds,
  );
  note(
    {
      name: 'power loss: until its pods are Ready elsewhere',
      unit: 's',
      bound: 30,
      published: 'Kubernetes: 350 s; Swarm: 20 s',
    },
    movedSeconds,
  );
}
