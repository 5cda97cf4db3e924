/**
 * Measures the cost of a scheduled backup: how much a second backup adds to the repository, and how much the memory of
 * Flotilla's processes grows during a backup. The volumes are on a worker, so their files are streamed to restic
 * through the worker's kubelet and the server's API server.
 */
import { writeFileSync } from 'node:fs';
import { eventually, printedJoinString, startMachine } from '#e2e/machines/machines.js';
import { type Kubectl, kubectlOn } from '#e2e/machines/web-workload.js';
import { withScope } from '#support/scope.js';
import { missingTools } from '#support/tools.js';
import {
  postgresMissing,
  postgresStatefulSet,
  postgresVolumePath,
  writePostgresArchive,
} from '#e2e/workloads/postgres.js';
import type { Host } from '#support/hosts/host.js';
import { type Hosts, hostsMissing, openHosts } from '#support/hosts/hosts.js';
import type { Benchmark, Row } from './benchmark.ts';
import { memoryOfRunning, runsNode } from './proc.ts';
import { Samples } from './samples.ts';

/**
 * Records one sample for a result row. `bound` is the largest value that meets the row's goal, if the row has a goal.
 */
type Note = (row: Pick<Row, 'name' | 'unit'> & { readonly bound?: number }, sample: number) => void;

interface Setting {
  readonly server: Host;
  readonly worker: Host;
  readonly kubectl: Kubectl;
  readonly repository: string;
  readonly scale: number;
  readonly note: Note;
}

/** The goal for the memory growth of Flotilla's processes during a backup: less than 100 MB, converted to MiB. */
const maxGrowthMiB = 100e6 / 2 ** 20;
const loadSeconds = 20;

export const benchmark: Benchmark = {
  runs: 1,
  async run({ runs, scale = 1, say }) {
    const missing = hostsMissing() || postgresMissing || missingTools('restic');
    if (missing !== false) {
      say(`skipped: ${missing}`);
      return [];
    }
    const samples = new Samples();
    const note: Note = ({ bound, ...row }, sample) => {
      const goal = bound === undefined ? {} : ({ goal: { of: 'max', is: 'at most', bound } } as const);
      samples.add({ ...row, side: 'flotilla', ...goal }, sample);
      say(`${row.name}: ${sample.toFixed(1)} ${row.unit}`);
    };
    for (let run = 0; run < runs; run++) {
      await withScope(async (scope) => {
        const setting = { ...(await startCluster(await openHosts(scope))), scale, note };
        await measureChangedFile(setting);
        await measureDatabase(setting);
      });
    }
    return samples.rows();
  },
};

async function startCluster(hosts: Hosts): Promise<Omit<Setting, 'scale' | 'note'>> {
  const [server, worker] = await Promise.all([hosts.add('a'), hosts.add('w', { diskMegabytes: 4096 })]);
  const first = startMachine(server, 'init');
  await startMachine(worker, 'join', await printedJoinString(first)).ready();
  await server.sh('flotilla image load "$1"', await writePostgresArchive(hosts.directory));
  const [repository, password] = [`${hosts.directory}/repository`, `${hosts.directory}/password`];
  writeFileSync(password, 'benchmark\n', { mode: 0o600 });
  await server.sh('flotilla backup schedule --repository "$1" --password-file "$2"', repository, password);
  // Take an initial backup, so that the image and the store are already in the repository and do not distort the
  // measurements.
  await server.sh('flotilla backup now');
  return { server, worker, repository, kubectl: kubectlOn(server, 'default') };
}

/**
 * Measures a first backup of a volume, and a second one after 1 % of the data has changed. The volume contains one file
 * of random bytes, which neither compression nor deduplication can shrink.
 */
async function measureChangedFile(setting: Setting): Promise<void> {
  const { kubectl, note } = setting;
  const megabytes = Math.max(100, Math.round(1000 * setting.scale));
  const shell = await startDatabase(kubectl, 'file');
  const write = (offset: number, count: number) =>
    shell(
      `dd if=/dev/urandom of=${postgresVolumePath}/random bs=1000000 seek=${offset} count=${count} conv=notrunc,fsync`,
    );
  await write(0, megabytes);
  const first = await backUp(setting);
  await write(Math.round(megabytes * 0.4), Math.round(megabytes / 100));
  const second = await backUp(setting);
  const name = `a volume of ${megabytes} MB`;
  note({ name: `${name}: the first backup`, unit: 's' }, first.seconds);
  note(
    { name: `${name}: stored by a backup after 1 % has changed`, unit: '%', bound: 5 },
    (100 * second.addedBytes) / (megabytes * 1e6),
  );
  note(
    { name: `${name}: growth of our processes on both machines`, unit: 'MiB', bound: maxGrowthMiB },
    Math.max(first.growthMiB, second.growthMiB),
  );
  await kubectl('delete', 'statefulset/file', 'pvc/data-file-0');
}

/**
 * Measures the incremental backup of a PostgreSQL volume under load. pgbench updates random rows during and between the
 * two backups, so the changes are spread over the whole table.
 */
async function measureDatabase(setting: Setting): Promise<void> {
  const { kubectl, note } = setting;
  const shell = await startDatabase(kubectl, 'pg');
  await shell(`pgbench --initialize --quiet --scale=${Math.max(1, Math.round(50 * setting.scale))}`);
  await shell('pgbench --time=3600 --rate=100 >/dev/null 2>&1 </dev/null &');
  await backUp(setting);
  await shell(`sleep ${loadSeconds}; psql --command=checkpoint`);
  const second = await backUp(setting);
  const volumeBytes = 1024 * Number.parseInt(await shell(`du -sk ${postgresVolumePath}`), 10);
  const name = 'PostgreSQL at 100 transactions a second';
  note({ name: `${name}: its volume`, unit: 'MiB' }, volumeBytes / 2 ** 20);
  note({ name: `${name}: stored by the second backup`, unit: '%' }, (100 * second.addedBytes) / volumeBytes);
  note(
    { name: `${name}: growth of our processes on both machines`, unit: 'MiB', bound: maxGrowthMiB },
    second.growthMiB,
  );
}

/** Starts PostgreSQL on the worker, and returns a function that runs a script in its pod. */
async function startDatabase(kubectl: Kubectl, name: string): Promise<(script: string) => Promise<string>> {
  await kubectl.apply(postgresStatefulSet(name, { preferredNode: 'w' }));
  const shell = (script: string): Promise<string> => kubectl('exec', `${name}-0`, '--', 'sh', '-ec', script);
  await eventually(`${name}-0 answers`, async () => (await shell('pg_isready')).includes('accepting'));
  return shell;
}

interface BackupCost {
  readonly seconds: number;
  /** The number of bytes that the backup added to the repository, including a new snapshot of the store. */
  readonly addedBytes: number;
  /**
   * The peak increase, during the backup, of the total anonymous memory of Flotilla's processes, including the
   * `flotilla backup` command.
   */
  readonly growthMiB: number;
}

async function backUp({ server, worker, repository }: Setting): Promise<BackupCost> {
  const repositoryBytes = async (): Promise<number> => Number.parseInt(await server.sh('du -sb "$1"', repository), 10);
  const before = { bytes: await repositoryBytes(), memoryMiB: ownMemoryMiB([server, worker]), atMs: performance.now() };
  let peakMiB = before.memoryMiB;
  const timer = setInterval(() => (peakMiB = Math.max(peakMiB, ownMemoryMiB([server, worker]))), 200);
  await server.sh('flotilla backup now').finally(() => clearInterval(timer));
  const seconds = (performance.now() - before.atMs) / 1000;
  return { seconds, addedBytes: (await repositoryBytes()) - before.bytes, growthMiB: peakMiB - before.memoryMiB };
}

/**
 * Returns the total anonymous memory of Flotilla's processes on the hosts, which are all processes that run Node.js.
 * restic, tar and the pods are not counted.
 */
function ownMemoryMiB(hosts: readonly Host[]): number {
  return hosts
    .flatMap((host) => host.pids())
    .filter(runsNode)
    .reduce((sum, pid) => sum + (memoryOfRunning(pid)?.anonymousMiB ?? 0), 0);
}
