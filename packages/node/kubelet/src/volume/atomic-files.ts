/**
 * Updates all files of a volume atomically. It uses the same layout as Kubernetes, because programs watch for changes
 * to that layout:
 *
 *     colour -> ..data/colour
 *     ..data -> ..2026_11_20_23_08_22.123456789
 *     ..2026_11_20_23_08_22.123456789/colour
 *
 * A reader sees either all old files or all new files, even if the kubelet crashes during an update. Any other entries
 * in the directory are mount points, and are left alone. Symlinks are never followed, because on a runtime without
 * read-only mounts a container can change any of them.
 *
 * A ConfigMap may have a hundred thousand keys, so every loop over files regularly yields to the event loop.
 */
import {
  chmodSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  renameSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { type Pacer, createPacer, systemClock, tolerate } from '@flotilla/base';
import { removeTree } from '@flotilla/linux';
import type { VolumeFiles } from './projection.ts';

export const dataLink = '..data';

export interface AtomicFilesOptions {
  readonly nowMs: number;
  /** Called with the directory of the new files before they become visible. */
  prepare?(directory: string): Promise<void>;
}

/**
 * Atomically replaces the files in a volume's directory. Does nothing if the directory already has these files.
 * @returns true if anything was written
 */
export async function writeFilesAtOnce(
  directory: string,
  files: VolumeFiles,
  { nowMs, prepare }: AtomicFilesOptions,
): Promise<boolean> {
  mkdirSync(directory, { recursive: true });
  chmodSync(directory, 0o755);
  const current = currentVersion(directory);
  const pace = createPacer(systemClock);
  if (current !== undefined && (await hasFiles(current, files, pace))) return false;
  const draft = mkdtempSync(join(directory, `${versionName(nowMs)}.`));
  chmodSync(draft, 0o755);
  for (const [path, { bytes, mode }] of files) {
    const file = join(draft, path);
    mkdirSync(dirname(file), { recursive: true, mode: 0o755 });
    writeFileSync(file, bytes);
    chmodSync(file, mode);
    await pace();
  }
  await prepare?.(draft);
  const next = join(directory, '..data_tmp');
  await removeTree(next);
  if (linkTarget(join(directory, dataLink)) === undefined) {
    await removeTree(join(directory, dataLink));
  }
  symlinkSync(draft.slice(directory.length + 1), next);
  renameSync(next, join(directory, dataLink));
  const names = new Set([...files.keys()].map((path) => path.split('/')[0] ?? path));
  for (const name of names) {
    const link = join(directory, name);
    if (!lstatSync(link, { throwIfNoEntry: false })) symlinkSync(join(dataLink, name), link);
    await pace();
  }
  for (const name of readdirSync(directory)) {
    const isCurrent = name === dataLink || join(directory, name) === draft || names.has(name);
    const isOwn = name.startsWith('..') || linkTarget(join(directory, name)) === join(dataLink, name);
    if (isOwn && !isCurrent) await removeTree(join(directory, name));
    await pace();
  }
  return true;
}

/** Returns the timestamped name prefix of a version directory, such as `..2026_11_20_23_08_22`. */
function versionName(nowMs: number): string {
  return `..${new Date(nowMs).toISOString().slice(0, 19).replaceAll(/[-T:]/g, '_')}`;
}

function linkTarget(path: string): string | undefined {
  return lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true ? readlinkSync(path) : undefined;
}

/**
 * Returns the directory that `..data` points to. Returns undefined unless that is a real directory with a name that
 * this module could have created.
 */
function currentVersion(directory: string): string | undefined {
  const name = linkTarget(join(directory, dataLink)) ?? '';
  if (!/^\.\.\d[^/]*$/.test(name)) return undefined;
  const path = join(directory, name);
  return lstatSync(path, { throwIfNoEntry: false })?.isDirectory() === true ? path : undefined;
}

async function hasFiles(directory: string, files: VolumeFiles, pace: Pacer): Promise<boolean> {
  const found = await plainFilesIn(directory, pace);
  if (found.size !== files.size) return false;
  for (const [path, { bytes }] of files) {
    const file = join(directory, path);
    if (!found.has(file) || !hasContent(file, bytes)) return false;
    await pace();
  }
  return true;
}

/**
 * Returns true if a file has exactly these bytes. An unreadable file counts as changed: without root, the kubelet
 * cannot read a token whose owner it has changed to the pod's user.
 */
function hasContent(file: string, bytes: Uint8Array): boolean {
  return tolerate(['EACCES'], () => lstatSync(file).size === bytes.length && readFileSync(file).equals(bytes)) ?? false;
}

async function plainFilesIn(root: string, pace: Pacer): Promise<ReadonlySet<string>> {
  const files = new Set<string>();
  const open = [root];
  for (let directory = open.pop(); directory !== undefined; directory = open.pop()) {
    for (const entry of readdirSync(directory, { withFileTypes: true })) {
      if (entry.isDirectory()) open.push(join(directory, entry.name));
      if (entry.isFile()) files.add(join(directory, entry.name));
    }
    await pace();
  }
  return files;
}
