/**
 * What a scheduled backup costs: how much a second backup adds to the repository, and how much Flotilla's own processes grow meanwhile.
 * The volumes are on a worker, so their files pass through its kubelet and the server's API server to restic.
 */
import { writeFileSync } from 'node:fs';
import { eventually, printedJoinString, startMachine } from '#e2e/machines/machines.js';
import { type Kubectl, kubectlOn } from '#e2e/machines/web-workload.js';
import { withScope } from '#e2e/support/scope.js';
import { missingTools } from '#e2e/support/tools.js';
import {
  postgresMissing,
  postgresStatefulSet,
  postgresVolumePath,
  writePostgresArchive,
} from '#e2e/workloads/postgres.js';
import type { Host } from '#hosts/host.js';
import { type Hosts, hostsMissing, openHosts } from '#hosts/hosts.js';
import type { Benchmark, Row } from './benchmark.ts';
import { memoryOfRunning, runsNode } from './proc.ts';
import { Samples } from './samples.ts';

/** Takes a sample. `bound` is the row's goal, if it has one. */
type Note = (row: Pick<Row, 'name' | 'unit'> & { readonly bound?: number }, sample: number) => void;

interface Setting {
  readonly server: Host;
  readonly worker: Host;
  readonly kubectl: Kubectl;
  readonly repository: string;
  readonly scale: number;
  readonly note: Note;
}

/** The goal: our processes grow by less than 100 MB during a backup. */
const maxGrowthMiB = 100e6 / 2 ** 20;
const loadSeconds = 20;

export const benchmark: Benchmark = {
  runs: 1,
  async run({ runs, scale = 1, say }) {
    const missing = hostsMissing() || postgresMissing || missingTools('restic');
    if (missing !== false) {
      say(`left out: ${missing}`);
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
  // The image and the store are in the repository before anything is measured.
  await server.sh('flotilla backup now');
  return { server, worker, repository, kubectl: kubectlOn(server, 'default') };
}

/** The volume has one file of random bytes, which neither compression nor deduplication can shrink. */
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

/** pgbench updates random rows during both backups and between them, so its changes are spread over the whole table. */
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
  /** The growth of the repository. It includes a new snapshot of the store. */
  readonly addedBytes: number;
  /** The peak of the summed anonymous memory of our processes, the command's included, above its value before the backup. */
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

/** Our processes are those that run Node. restic, tar and the pods are not counted. */
function ownMemoryMiB(hosts: readonly Host[]): number {
  return hosts
    .flatMap((host) => host.pids())
    .filter(runsNode)
    .reduce((sum, pid) => sum + (memoryOfRunning(pid)?.anonymousMiB ?? 0), 0);
}
