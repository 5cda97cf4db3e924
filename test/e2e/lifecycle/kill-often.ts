/**
 * Repeatedly starts `flotilla up` on the same state directory and kills it at a random moment. It runs in private
 * namespaces that act as a separate machine. The runs alternate between a single process and one process per component.
 *
 * It prints a JSON `KillReport`: what existed on the machine before and afterwards, and at how many kills pods were
 * running.
 *
 * Usage: `kill-often.js TIMES ARCHIVE`
 */
import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { seededRandomness } from '@flotilla/base';
import { seed } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import { stringify } from 'yaml';
import { flotillaCommand, runCommand } from '../../support/cluster.ts';
import { type Traces, tracesOnMachine } from './own-machine.ts';
import { stateBaseOfProject } from '../../support/project-state.ts';
import { give, unprivilegedUser } from '../../support/unprivileged.ts';

export interface KillReport {
  readonly before: Traces;
  readonly after: Traces;
  readonly killsWithPods: number;
  /** The image and container files that remained after the image and the pods had been removed. */
  readonly files: readonly string[];
  /** The names of the files that remained in the temporary directory or in /dev/shm after a kill. */
  readonly temporaryFiles: readonly string[];
}

/**
 * The longest time before a random kill. A start takes about a second on an idle machine, so some kills happen during
 * the start and some after it.
 */
const longestLifeMs = 2_000;
/** One in this many runs is not killed until its pods are running. */
const livesAFullOne = 4;
/** The pods' command line, which is unique so that their processes can be recognized. */
const sleeper = 'sleep 86399';

const randomness = seededRandomness(seed);
const [times = '1', archive = ''] = process.argv.slice(2);
spawnSync('ip', ['link', 'set', 'lo', 'up']);
spawnSync('mount', ['-t', 'tmpfs', 'shm', '/dev/shm']);
const directory = mkdtempSync(join(tmpdir(), 'flotilla-kills-'));
const user = unprivilegedUser(flotillaCommand);
const config = join(directory, 'kills.yaml');
const images = join(directory, '.local/share/flotilla/images');
const shape = { name: 'kills', ports: 'auto', store: { members: [{ name: 'store-1' }] } };
const rest = { apiServers: [{ name: 'apiserver-1' }], schedulers: 1, controllers: 1, kubelets: [{ name: 'node-1' }] };
const network = { podRange: '127.20.0.0/16', serviceRange: '127.21.0.0/16', loadBalancerRange: '127.22.0.0/16' };
copyFileSync(archive, join(directory, 'box.tar'));
give(directory, user);
const temporary = join(directory, 'tmp');
mkdirSync(temporary);
give(temporary, user);
const env = { ...process.env, HOME: directory, XDG_STATE_HOME: '', KUBECONFIG: '', TMPDIR: temporary };
const settings = { ...user, cwd: directory, env };
const container = {
  name: 'box',
  image: 'box:1',
  command: sleeper.split(' '),
  volumeMounts: [{ name: 'fast', mountPath: '/fast' }],
};
const volumes = [{ name: 'fast', emptyDir: { medium: 'Memory' } }];
const pod = { containers: [container], volumes, terminationGracePeriodSeconds: 1 };
const labels = { app: 'box' };
const spec = { replicas: 2, selector: { matchLabels: labels }, template: { metadata: { labels }, spec: pod } };
writeFileSync(
  join(directory, 'box.yaml'),
  stringify({ apiVersion: 'apps/v1', kind: 'Deployment', metadata: { name: 'box' }, spec }),
  { mode: 0o644 },
);

async function run(command: string, ...args: string[]): Promise<void> {
  const { code, stderr } = await runCommand(command, args, settings);
  if (code !== 0) throw new Error(`${command} ${args.join(' ')}: ${stderr}`);
}
const flotilla = (...args: string[]): Promise<void> => run(process.execPath, flotillaCommand, ...args);

function up(processes: 'one' | 'separate' = 'one'): ChildProcess {
  writeFileSync(config, stringify({ ...shape, ...rest, processes, network, runtime: 'sandbox' }), { mode: 0o644 });
  return spawn(process.execPath, [flotillaCommand, 'up', '--config', config], {
    ...settings,
    stdio: ['ignore', 'ignore', 'inherit'],
  });
}

/** Starts the cluster, waits until its API answers, calls `use`, and then stops the cluster gracefully. */
async function withCluster(use: () => Promise<void>): Promise<void> {
  const cluster = up();
  const ended = once(cluster, 'exit');
  await until('the cluster answers', async () => {
    if (cluster.exitCode !== null) throw new Error('flotilla up ended at once');
    if (!existsSync(join(directory, '.flotilla/project-id'))) return false;
    env.KUBECONFIG = join(stateBaseOfProject(directory, env), 'kills/kubeconfig');
    return (await runCommand('kubectl', ['get', 'nodes'], settings)).code === 0;
  });
  await use();
  cluster.kill('SIGINT');
  await ended;
}

const podsRun = (): boolean => tracesOnMachine(0).processes.some((words) => words.includes(sleeper));
const before = tracesOnMachine(user.uid ?? 0);
let killsWithPods = 0;
const namesAfterKills = new Set<string>();
try {
  await flotilla('image', 'load', 'box.tar');
  await withCluster(async () => {
    await run('kubectl', 'create', '-f', 'box.yaml');
    await until('pods run', podsRun);
  });
  for (let i = 0; i < Number(times); i++) {
    // Alternate between the two process modes. Every fourth run is killed only once its pods are running. Without the
    // `Math.floor` term, all those runs would use the same mode.
    const cluster = up((i + Math.floor(i / livesAFullOne)) % 2 === 0 ? 'one' : 'separate');
    const ended = once(cluster, 'exit');
    if (i % livesAFullOne === 0) await until('pods run', podsRun);
    else await new Promise((resolve) => setTimeout(resolve, randomness.next() * longestLifeMs));
    if (podsRun()) killsWithPods++;
    cluster.kill('SIGKILL');
    await ended;
    await until('all processes have ended', () => tracesOnMachine(0).processes.length === before.processes.length);
    for (const name of [temporary, '/dev/shm'].flatMap((place) => readdirSync(place))) namesAfterKills.add(name);
  }
  await withCluster(async () => {
    await until('pods run', podsRun);
    await run('kubectl', 'delete', 'deployment', 'box');
    await until('no pod is left', async () => {
      const { stdout } = await runCommand('kubectl', ['get', 'pods', '-o', 'name'], settings);
      return stdout === '' && !podsRun();
    });
  });
  await flotilla('image', 'rm', 'box:1');
  const layers = join(images, 'layers');
  // Layers are unpacked into one directory per user ID mapping, so check each of those directories.
  const places = [...readdirSync(layers).map((users) => join(layers, users)), join(images, 'blobs/sha256')];
  const files = places.flatMap((place) => readdirSync(place));
  // Ignore the cache of compiled code, which is kept on purpose.
  const temporaryFiles = [...namesAfterKills].filter((name) => !name.startsWith('flotilla-code-'));
  const after = tracesOnMachine(user.uid ?? 0);
  const report: KillReport = { before, after, killsWithPods, files, temporaryFiles };
  process.stdout.write(JSON.stringify(report));
} finally {
  rmSync(directory, { recursive: true, force: true });
}
