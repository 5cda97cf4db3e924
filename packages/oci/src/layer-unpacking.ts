/**
 * Unpacks layers into the store, once for all their users. The host's `tar` writes the files as root in the containers'
 * user namespace, so owners, hard links, extended attributes and modes are preserved as far as the uids are mapped.
 * `tar` follows no symlink from the archive, and writes nowhere else.
 */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { PassThrough, Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { type Clock, codeOf, sleep } from '@flotilla/base';
import { runProgram, spawn } from '@flotilla/base/child-process';
import { type UserNamespace, readJson, removeTree, toolEnvironment, writeJson } from '@flotilla/linux';
import { extract, pack } from 'tar-stream';
import { feed, readArchive } from './layer-streams.ts';
import { draftPath, draftPollMs, isBeingMade } from './drafts.ts';
import { type ImageStore, type StoredImage, isSummary, layerSummary } from './image-store.ts';
import type { Accounts } from './image-user.ts';
import { type LayerAdditions, type LayerEntries, additionsTo, ancestorsOf, readEntries } from './layer-entries.ts';
import { unusable } from './manifest.ts';

/** Below a layer's directory. */
const filesName = 'files';
const entriesName = 'entries.json';
/** The file that lists a layer's whiteouts: paths that start with `./`, each terminated by NUL. */
export const whiteoutsName = 'whiteouts';

/** An image on disk. */
export interface UnpackedImage {
  /** Directories of the layers, the lowest one first. */
  readonly layers: readonly string[];
  /** True if the layers can be mounted with overlayfs. Otherwise they must be copied. */
  readonly canOverlay: boolean;
  readonly accounts: Accounts;
}

export interface Unpacker {
  /** @throws OperatingError `IMAGE_PULL_FAILED` */
  unpack(image: StoredImage): Promise<UnpackedImage>;
}

export interface UnpackerOptions {
  readonly store: ImageStore;
  readonly users: UserNamespace;
  readonly clock: Clock;
}

export function createUnpacker({ store, users, clock }: UnpackerOptions): Unpacker {
  const pathOf = (chain: string): string => store.layerPath(users.id, chain);

  const unpackOne = async (image: StoredImage, index: number): Promise<void> => {
    const path = pathOf(image.chains[index] ?? '');
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    while (!existsSync(path) && isBeingMade(path)) await sleep(clock, draftPollMs);
    if (existsSync(path)) return;
    const blob = store.blobPath(image.manifest.layers[index]?.digest ?? '');
    const below = image.chains.slice(0, index).reverse().map(pathOf);
    await unpackLayer({ blob, diffId: image.config.diffIds[index] ?? '', path, below, users });
  };

  return {
    async unpack(image) {
      for (const index of image.chains.keys()) await unpackOne(image, index);
      const paths = image.chains.map(pathOf);
      const summaries = paths.map((path) => readJson(join(path, layerSummary), isSummary));
      return {
        layers: paths.map((path) => join(path, filesName)),
        canOverlay: summaries.every((summary) => summary?.canOverlay),
        // Files of higher layers replace those of lower ones.
        accounts: new Map(summaries.flatMap((summary) => Object.entries(summary?.accounts ?? {}))),
      };
    },
  };
}

interface LayerOnDisk {
  readonly blob: string;
  readonly diffId: string;
  readonly path: string;
  /** Directories of the layers under it, the nearest first. */
  readonly below: readonly string[];
  readonly users: UserNamespace;
}

async function unpackLayer({ blob, diffId, path, below, users }: LayerOnDisk): Promise<void> {
  const draft = draftPath(path);
  const target = join(draft, filesName);
  mkdirSync(target, { recursive: true, mode: 0o755 });
  try {
    const entries = await unpackArchive({ blob, diffId, target, users });
    const additions = additionsTo(entries, below.map(readLayerEntries));
    await rejectSymlinks(additions, { target, users });
    const isWhole = await untar(packAdditions(additions), { target, users });
    writeFileSync(join(draft, whiteoutsName), additions.whiteouts.map((path) => `./${path}\0`).join(''));
    const { bytes, accounts } = entries;
    writeJson(join(draft, layerSummary), { bytes, accounts, canOverlay: isWhole });
    writeJson(join(draft, entriesName), entries);
    renameSync(draft, path);
  } catch (error) {
    await removeTree(draft);
    // Another process was faster.
    if (!['ENOTEMPTY', 'EEXIST'].includes(codeOf(error) ?? '')) throw error;
  }
}

/**
 * A second `tar` would follow the symlinks that the first has created. The headers show no symlink on these paths, but
 * `tar` may have parsed them differently. The check runs with `tar`'s privileges, because an image's directories may be
 * inaccessible to the kubelet.
 * @throws OperatingError `IMAGE_PULL_FAILED`
 */
async function rejectSymlinks({ directories, whiteouts }: LayerAdditions, { target, users }: Target): Promise<void> {
  const ancestors = [...new Set([...Object.keys(directories), ...whiteouts].flatMap(ancestorsOf))];
  if (ancestors.length === 0) return;
  const argv = users.command(['xargs', '-0', 'sh', '-c', 'for path; do test ! -L "$path" || exit 255; done', 'sh']);
  const input = ancestors.map((path) => `${join(target, path)}\0`).join('');
  const { code } = await runProgram(argv, { env: toolEnvironment(), input });
  if (code !== 0) throw unusable('a layer has a directory and a symlink at the same path');
}

function readLayerEntries(path: string): LayerEntries {
  return JSON.parse(readFileSync(join(path, entriesName), 'utf8')) as LayerEntries;
}

interface Target {
  readonly target: string;
  readonly users: UserNamespace;
}

/** The same bytes are hashed, listed and unpacked. */
async function unpackArchive({
  blob,
  diffId,
  ...target
}: Target & Pick<LayerOnDisk, 'blob' | 'diffId'>): Promise<LayerEntries> {
  const hash = createHash('sha256');
  const headers = extract();
  const files = new PassThrough();
  const listing = readEntries(headers);
  const writing = untar(files, target);
  const feeding = (async () => {
    for await (const chunk of readArchive(blob)) {
      hash.update(chunk);
      if (files.destroyed) break;
      await Promise.all([feed(headers, chunk), feed(files, chunk)]);
    }
    headers.end(undefined);
    files.end();
  })();
  const [entries] = await Promise.all([listing, writing, feeding]).catch(async (error: unknown) => {
    // The first failure aborts the others. `tar` must have exited before its files are removed.
    files.destroy(error as Error);
    headers.destroy();
    await Promise.allSettled([writing]);
    throw error;
  });
  const found = `sha256:${hash.digest('hex')}`;
  if (found !== diffId) throw unusable(`a layer has the digest ${found}, but the image config says ${diffId}`);
  return entries;
}

/** The runtime creates a container's devices, and we create the whiteouts. */
const leftOut = [
  '--no-anchored',
  '--exclude=.wh.*',
  '--anchored',
  ...['', './', '/'].map((root) => `--exclude=${root}dev/*`),
];
/** Overlay attributes are for the kernel only. An image must not set them. */
const attributes = [
  '--xattrs',
  '--xattrs-include=user.*',
  '--xattrs-include=security.capability',
  '--xattrs-exclude=user.overlay.*',
];
/** `tar`'s error when it may not create device nodes. The layer then goes without them. */
const mayNotMake = /Cannot mknod: Operation not permitted$|Exiting with failure status due to previous errors$/;

/** Returns false when a device or a whiteout was left out because the user or the file system does not allow it. */
async function untar(archive: Readable, { target, users }: Target): Promise<boolean> {
  const owners = users.hasOtherUsers ? '--same-owner' : '--no-same-owner';
  const ownership = ['--numeric-owner', '--preserve-permissions', '--delay-directory-restore', owners];
  const tar = ['tar', '--extract', '--file=-', `--directory=${target}`, ...ownership, ...attributes, ...leftOut];
  const [file = '', ...args] = users.command(tar);
  const child = spawn(file, args, { env: toolEnvironment(), stdio: ['pipe', 'ignore', 'pipe'] });
  const errorOutput = text(child.stderr);
  // `tar` reads no further than the archive's end.
  child.stdin.on('error', (error) => (codeOf(error) === 'EPIPE' ? archive.resume() : archive.destroy(error)));
  archive.once('error', () => child.stdin.destroy());
  archive.pipe(child.stdin);
  const [code] = (await once(child, 'close')) as [number | null];
  archive.resume();
  const serious = (await errorOutput).split('\n').filter((line) => line !== '' && !mayNotMake.test(line));
  if (code !== 0 && (code !== 2 || serious.length > 0)) {
    throw unusable(`a layer can't be unpacked: ${serious[0] ?? `tar exited with code ${code}`}`);
  }
  return code === 0;
}

function packAdditions({ directories, whiteouts }: LayerAdditions): Readable {
  const archive = pack();
  for (const name of whiteouts) archive.entry({ name, type: 'character-device', devmajor: 0, devminor: 0 });
  for (const [name, { mtimeMs, ...facts }] of Object.entries(directories)) {
    archive.entry({ name, type: 'directory', mtime: new Date(mtimeMs), ...facts });
  }
  archive.finalize();
  return Readable.from(archive as AsyncIterable<Buffer>);
}
