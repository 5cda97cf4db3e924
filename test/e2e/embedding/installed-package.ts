/**
 * Installs the npm package as a user would get it: packed with `npm pack`, then installed offline into a temporary
 * project.
 */
import { execFile } from 'node:child_process';
import { copyFile, mkdir, mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { oncePerRun } from '../../support/runner/run-directory.ts';

const run = promisify(execFile);
export const repository = fileURLToPath(new URL('../../../', import.meta.url));

export interface InstalledPackage {
  /**
   * The project directory. Programs in it can import `flotilla` and the additional packages that were passed to
   * `installPackage`.
   */
  readonly directory: string;
  /** The path of the tarball that `npm pack` wrote. */
  readonly tarball: string;
  /** The size of the tarball in bytes, which is what npm downloads. */
  readonly packedBytes: number;
  readonly unpackedBytes: number;
  remove(): Promise<void>;
}

interface Packed {
  readonly filename: string;
  readonly size: number;
  readonly unpackedSize: number;
}

async function pack(directory: string): Promise<void> {
  // Skip the prepare script. The build is already done, and other tests are using it concurrently.
  const args = ['pack', '--json', '--ignore-scripts', '--pack-destination', directory];
  await writeFile(join(directory, 'packed.json'), (await run('npm', args, { cwd: repository })).stdout);
}

/**
 * Packs the npm package (once per test run) and installs it into a new temporary project.
 * @param also additional packages that the test program needs. They are linked from the repository's `node_modules`.
 */
export async function installPackage(also: readonly string[]): Promise<InstalledPackage> {
  const directory = await mkdtemp(join(tmpdir(), 'flotilla-installed-'));
  const packDirectory = await oncePerRun('package', pack);
  const [packed] = JSON.parse(await readFile(join(packDirectory, 'packed.json'), 'utf8')) as readonly Packed[];
  const tarball = packed?.filename ?? '';
  await copyFile(join(packDirectory, tarball), join(directory, tarball));
  await writeFile(join(directory, 'package.json'), '{ "private": true }');
  await run('npm', ['install', '--offline', '--no-audit', '--no-fund', `./${tarball}`], { cwd: directory });
  const modules = join(directory, 'node_modules');
  for (const name of also) {
    await mkdir(dirname(join(modules, name)), { recursive: true });
    await symlink(join(repository, 'node_modules', name), join(modules, name));
  }
  return {
    directory,
    tarball: join(directory, tarball),
    packedBytes: packed?.size ?? 0,
    unpackedBytes: packed?.unpackedSize ?? 0,
    remove: () => rm(directory, { recursive: true }),
  };
}

interface Steps {
  /** A shell command to run before the cluster is started. */
  readonly before?: string;
  /** Additional flags for `flotilla up`. */
  readonly flags?: string;
  /** A shell command to run while the cluster is up. */
  readonly meanwhile?: string;
}

/** Starts a cluster with `npx flotilla`, lists its nodes and stops it. Returns what was printed. */
export async function upAndDown(
  place: { readonly cwd: string; readonly env: NodeJS.ProcessEnv },
  { before = 'true', flags = '', meanwhile = 'true' }: Steps = {},
): Promise<string> {
  // Run the cluster in its own network namespace, because the configs that ship with the package use fixed addresses.
  const up = `ip link set lo up && ${before} && npx flotilla up --detach ${flags}`;
  const script = `${up} && npx flotilla get nodes && ${meanwhile}; npx flotilla down`;
  const rights = process.getuid?.() === 0 ? [] : ['--map-root-user'];
  return (await run('unshare', [...rights, '--net', 'sh', '-c', script], place)).stdout;
}
