/**
 * Unpacks image layers into the store, where all containers share one copy. The host's `tar` writes the files as root
 * in the containers' user namespace, so owners, hard links, extended attributes and modes are preserved as far as the
 * uids are mapped. `tar` follows no symlink out of its target directory, and writes nowhere else.
 */
import { createHash, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createReadStream, existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import {
  type Clock,
  behindPromises,
  countSpentBytes,
  errorCodeOf,
  errorMessageOf,
  poll,
  tolerate,
} from '@flotilla/base';
import { runProgram, spawn } from '@flotilla/base/child-process';
import {
  type KeptId,
  type KeptIds,
  type UserNamespace,
  readJson,
  removeTree,
  toolEnvironment,
  writeJson,
} from '@flotilla/linux';
import { digestOfStream } from '../store/blobs.ts';
import { commitDraft, draftPath, draftPollMs, isBeingMade } from '../store/drafts.ts';
import { checkSpace, spaceGuard, freeBytes, NoSpaceError } from '../store/free-space.ts';
import { type ImageStore, type LayerSummary, type StoredImage, isSummary, layerSummary } from '../store/image-store.ts';
import { unusableImageError } from '../format/manifest.ts';
import { type LayerEntries, type Replacements, translateLayer } from './entries.ts';
import { createPathList, readPathList } from './path-list.ts';
import { writeWithBackpressure, readArchive, splitStream } from './streams.ts';
import { type FileMetadata, type MapOwner, readTar } from './tar.ts';

/** The names of the entries in an unpacked layer's directory. */
const filesName = 'files';
const directoriesName = 'directories.json';
const fileListName = 'file-list';
/** The file that lists a layer's whiteouts: paths that start with `./`, each terminated by NUL. */
export const whiteoutsName = 'whiteouts';

/** An image whose layers are unpacked on disk. */
export interface UnpackedImage {
  /** The directories of the unpacked layers, starting with the lowest. */
  readonly layers: readonly string[];
  /** True if the layers can be mounted with overlayfs. Otherwise they must be copied. */
  readonly canOverlay: boolean;
}

export interface Unpacker {
  /**
   * Unpacks those layers of an image that are missing or damaged. Each layer is checked for damage when this process
   * first uses it, and again if `recheck` is set.
   * @throws OperatingError `IMAGE_PULL_FAILED` if a layer cannot be unpacked
   */
  unpack(image: StoredImage, options?: UnpackOptions): Promise<UnpackedImage>;
}

interface UnpackOptions {
  readonly recheck?: boolean;
  /** Resolves when the blob with this digest is in the store. Default: all blobs are there already. */
  readonly untilDownloaded?: (digest: string) => Promise<void>;
}

export interface UnpackerOptions {
  readonly store: ImageStore;
  readonly users: UserNamespace;
  /**
   * If set, a separate copy of the layers is unpacked. In it, root's files belong to this uid and gid, and vice versa.
   * That copy is for containers in which the host user keeps the same uid (keep-id mode). Default: the copy that all
   * other containers share.
   */
  readonly keptIds?: KeptIds;
  /** If true, a separate copy of the layers is unpacked, which records owners (`recorded-owners.ts`). Default: false. */
  readonly recordsOwners?: boolean;
  readonly clock: Clock;
}

export function createUnpacker({ store, users, keptIds, recordsOwners = false, clock }: UnpackerOptions): Unpacker {
  const copy = keptIds ? `${users.id}_kept-${keptIds.group.own}` : `${users.id}${recordsOwners ? '_owners' : ''}`;
  const pathOf = (chain: string): string => store.layerPath(copy, chain);
  const mapOwner: MapOwner | undefined =
    keptIds && (({ uid, gid }) => ({ uid: toClusterId(uid, keptIds.user), gid: toClusterId(gid, keptIds.group) }));
  /** The damage check of each layer, by path. Containers that start at the same time all await the same check. */
  const checks = new Map<string, Promise<void>>();

  const unpackOne = async (image: StoredImage, index: number): Promise<void> => {
    const path = pathOf(image.chains[index] ?? '');
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    if (!checks.has(path)) checks.set(path, discardIfDamaged(path, users));
    await checks.get(path)?.catch((error: unknown) => {
      checks.delete(path);
      throw error;
    });
    const isSettled = (): boolean => existsSync(path) || !isBeingMade(path);
    while (!isSettled()) await poll(isSettled, { clock, interval: draftPollMs });
    if (existsSync(path)) return;
    const digest = image.manifest.layers[index]?.digest ?? '';
    const blob = store.blobPath(digest);
    const below = image.chains.slice(0, index).reverse().map(pathOf);
    try {
      await unpackLayer({
        blob,
        diffId: image.config.diffIds[index] ?? '',
        path,
        below,
        users,
        mapOwner,
        recordsOwners,
      });
    } catch (error) {
      if (existsSync(blob) && (await digestOfStream(createReadStream(blob))) === digest) throw error;
      // The blob itself is damaged. Removing it makes the image count as absent, so the kubelet pulls it again.
      rmSync(blob, { force: true });
      throw unusableImageError(`its layer ${digest} was damaged on disk; it must be pulled or loaded again`, error);
    }
  };

  return {
    async unpack(image, { recheck = false, untilDownloaded } = {}) {
      const paths = image.chains.map(pathOf);
      if (recheck) for (const path of paths) checks.delete(path);
      for (const [index, { digest }] of image.manifest.layers.entries()) {
        await untilDownloaded?.(digest);
        await unpackOne(image, index);
      }
      return {
        layers: paths.map((path) => join(path, filesName)),
        canOverlay: paths.every((path) => summaryOf(path)?.canOverlay),
      };
    },
  };
}

/**
 * Maps a uid or gid of the image to an ID in the cluster's user namespace, for a container in which the host user keeps
 * the same IDs (keep-id mode). An ID beyond the mapped range becomes the container's root, as it does in the ordinary
 * copy of the layers.
 */
function toClusterId(id: number, { own, partner, count }: KeptId): number {
  if (id === own) return 0;
  return id === 0 || id >= count ? partner : id;
}

function summaryOf(path: string): LayerSummary | undefined {
  return readJson(join(path, layerSummary), isSummary);
}

/**
 * Checks an unpacked layer against its recorded fingerprint, and discards it if it differs. Containers may still have
 * the layer mounted, so it is only renamed, and the garbage collector removes it later.
 */
async function discardIfDamaged(path: string, users: UserNamespace): Promise<void> {
  if (!existsSync(path)) return;
  const expected = summaryOf(path)?.fingerprint;
  if (expected !== undefined && expected === (await surveyOf(path, users)).fingerprint) return;
  // ENOENT means that another process has already moved the damaged layer.
  tolerate(['ENOENT'], () => renameSync(path, `${path}-damaged-${randomUUID()}`));
}

/**
 * Counts a layer's files and their total size. It runs with the same privileges as `tar`, because the kubelet itself
 * may not be able to read the layer's directories.
 */
async function surveyOf(path: string, users: UserNamespace): Promise<{ bytes: number; fingerprint: string }> {
  const places = [filesName, directoriesName, fileListName, whiteoutsName].map((name) => join(path, name));
  const [file = '', ...args] = users.command(['find', ...places, '!', '-type', 'd', '-printf', '%s\\n']);
  const child = spawn(file, args, { env: toolEnvironment(), stdio: ['ignore', 'pipe', 'ignore'] });
  await once(child, 'spawn');
  let [count, bytes] = [0, 0];
  for await (const size of splitStream(child.stdout, '\n')) [count, bytes] = [count + 1, bytes + Number(size)];
  return { bytes, fingerprint: `${count}/${bytes}` };
}

interface LayerOnDisk {
  readonly blob: string;
  readonly diffId: string;
  readonly path: string;
  /** The directories of the layers below this one, starting with the nearest. */
  readonly below: readonly string[];
  readonly users: UserNamespace;
  readonly mapOwner: MapOwner | undefined;
  readonly recordsOwners: boolean;
}

async function unpackLayer(layer: LayerOnDisk): Promise<void> {
  const { path, users } = layer;
  const draft = draftPath(path);
  mkdirSync(draft);
  try {
    const canOverlay = await unpackInto(draft, layer, new Map());
    writeJson(join(draft, layerSummary), { ...(await surveyOf(draft, users)), canOverlay });
    // One syncfs(2) is faster than an fsync of each of thousands of files.
    const { code, stderr } = await runProgram(['sync', '-f', draft], { env: toolEnvironment() });
    if (code !== 0) throw unusableImageError(`a layer can't be written to disk: ${stderr.trim()}`);
    await commitDraft(draft, path);
  } catch (error) {
    await removeTree(draft);
    // ENOTEMPTY and EEXIST mean that another process has already unpacked the same layer.
    if (!['ENOTEMPTY', 'EEXIST'].includes(errorCodeOf(error) ?? '')) throw error;
  }
}

/**
 * Unpacks a layer into the temporary directory `draft`, and returns whether overlayfs can mount the result. If the
 * layer replaces some of its own entries, `tar` fails, and the layer is unpacked again without the replaced entries.
 */
async function unpackInto(draft: string, layer: LayerOnDisk, skipped: Replacements): Promise<boolean> {
  const { blob, diffId, below, users, mapOwner, recordsOwners } = layer;
  const target = join(draft, filesName);
  mkdirSync(target, { mode: 0o755 });
  const hash = createHash('sha256');
  // Limit the decompressed size to the free disk space. This also bounds data that is never written, such as the
  // content of whiteouts and the bytes after the end marker.
  const maxBytes = freeBytes(draft);
  const chunks = (async function* () {
    let bytes = 0;
    try {
      for await (const chunk of readArchive(blob)) {
        bytes += chunk.length;
        if (bytes > maxBytes) throw new NoSpaceError(draft, 'room for the whole layer');
        hash.update(chunk);
        countSpentBytes(chunk.length);
        yield chunk;
      }
    } catch (error) {
      if (error instanceof NoSpaceError) throw error;
      throw unusableImageError(`a layer can't be decompressed: ${errorMessageOf(error)}`, error);
    }
  })();
  try {
    const files = createPathList(join(draft, fileListName));
    const options = {
      below: below.map(readLayerEntries),
      files,
      keepsDevices: users.id === 'machine',
      skipped,
      mapOwner,
      recordsOwners,
    };
    const { archive, directories, whiteouts, replacements } = translateLayer(readTar(chunks), options);
    const { canOverlay, failure } = await untar(archive, { target, users });
    if (failure !== undefined) {
      // Check whether `tar` failed because the disk is full. The earlier checks of free space run many files ahead of
      // `tar`, so it may have filled a small disk after the last of them.
      checkSpace(draft, 0);
      if (skipped.size > 0 || replacements.size === 0)
        throw unusableImageError(`a layer can't be unpacked: ${failure}`);
      await removeTree(target);
      return await unpackInto(draft, layer, replacements);
    }
    // Read the rest of the stream, because the bytes after the end marker are part of the layer's digest.
    while ((await chunks.next()).done !== true);
    const found = `sha256:${hash.digest('hex')}`;
    if (found !== diffId)
      throw unusableImageError(`a layer has the digest ${found}, but the image config says ${diffId}`);
    writeFileSync(join(draft, whiteoutsName), whiteouts.map((path) => `./${path}\0`).join(''), 'latin1');
    writeJson(join(draft, directoriesName), [...directories]);
    return canOverlay;
  } finally {
    await chunks.return();
  }
}

function readLayerEntries(path: string): LayerEntries {
  const directories = JSON.parse(readFileSync(join(path, directoriesName), 'utf8')) as [string, FileMetadata][];
  return { directories: new Map(directories), files: readPathList(join(path, fileListName)) };
}

const tarOptions = [
  '--extract',
  '--file=-',
  // By default, tar reads and writes only 10 KiB with each system call.
  '--record-size=128K',
  '--warning=none',
  '--numeric-owner',
  '--preserve-permissions',
  '--delay-directory-restore',
  '--xattrs',
  '--xattrs-include=user.*',
  '--xattrs-include=security.capability',
  // Overlay attributes are for the kernel only. An image must not set them.
  '--xattrs-exclude=user.overlay.*',
];
/** This many bytes may wait for `tar`, so that it writes files while this process hashes the next chunk. */
const tarLeadBytes = 512 << 10;
const cannotMakeDevice = /Cannot mknod: Operation not permitted$/;
/**
 * Matches the `tar` messages that are ignored. If a file's owner is beyond the mapped IDs, the chown fails and the file
 * stays owned by root.
 */
const harmless = /^$|Cannot change ownership .*: Invalid argument$|Exiting with failure status due to previous errors$/;

/**
 * Unpacks an archive into `target` with the host's `tar`. In the result, `canOverlay` is false if a whiteout could not
 * be created because the user or the file system does not allow it.
 */
export async function untar(
  archive: AsyncIterable<Buffer>,
  { target, users }: { readonly target: string; readonly users: UserNamespace },
): Promise<{ readonly canOverlay: boolean; readonly failure?: string }> {
  const owners = users.hasOtherUsers ? '--same-owner' : '--no-same-owner';
  const [file = '', ...args] = users.command(['tar', ...tarOptions, owners, `--directory=${target}`]);
  const child = spawn(file, args, { env: toolEnvironment(), stdio: ['pipe', 'ignore', 'pipe'] });
  const ending = Promise.all([readComplaints(child.stderr), once(child, 'close')]);
  const beforeWrite = spaceGuard(dirname(target));
  // A write error needs no reporting here: if `tar` stops reading, its stderr explains why.
  child.stdin.on('error', () => child.stdin.destroy());
  const writing = (async () => {
    for await (const chunk of archive) {
      beforeWrite(chunk.length);
      // The headers and contents of all files in one decompressed chunk go out in one write.
      if (child.stdin.writableCorked === 0) {
        child.stdin.cork();
        behindPromises(() => child.stdin.uncork());
      }
      if (child.stdin.writableLength < tarLeadBytes) child.stdin.write(chunk);
      else await writeWithBackpressure(child.stdin, chunk);
    }
  })().finally(() => child.stdin.end());
  // Wait for `tar` to exit even if writing failed, because the caller may then remove its files.
  await Promise.allSettled([writing, ending]);
  await writing;
  const [{ canOverlay, serious }] = await ending;
  if (child.exitCode === 0 || (child.exitCode === 2 && serious === undefined)) return { canOverlay };
  if (/unrecognized option|not supported$/.test(serious ?? ''))
    return { canOverlay, failure: `${serious}; install GNU tar` };
  return { canOverlay, failure: serious ?? `tar exited with code ${child.exitCode}` };
}

/**
 * Reads the stderr of `tar` line by line, and keeps only the first serious error, because `tar` may print a message for
 * each of millions of files.
 */
async function readComplaints(stderr: AsyncIterable<Buffer>) {
  let canOverlay = true;
  let serious: string | undefined;
  for await (const line of splitStream(stderr, '\n')) {
    if (cannotMakeDevice.test(line)) canOverlay = false;
    else if (!harmless.test(line)) serious ??= line;
  }
  return { canOverlay, serious };
}
