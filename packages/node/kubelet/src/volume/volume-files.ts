/**
 * Reads, writes and removes the volume directories of the built-in provisioner, on behalf of the kubelet's HTTPS
 * server.
 *
 * A directory exists under its real name only while it is complete. An archive is unpacked under a temporary name, and
 * renamed after it has been synced to disk. A directory is renamed before it is deleted. An existing directory is never
 * written to.
 */
import { createHash, randomBytes } from 'node:crypto';
import { chmodSync, existsSync, mkdirSync, readdirSync, renameSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { TrashRecord } from '@flotilla/api';
import type { VolumeAnswers } from '@flotilla/api-client';
import {
  type Clock,
  type Logger,
  type Timer,
  OperatingError,
  errorMessageOf,
  syncDirectory,
  within,
} from '@flotilla/base';
import {
  type TreeWriters,
  type Unpacking,
  checksumTree,
  countTreeEntries,
  inspectTree,
  listTrash,
  measureTree,
  moveToTrash,
  purgeDirectory,
  readProgramActivity,
  readTrashRecord,
  recoverDirectory,
  removeTree,
  syncTree,
  unpackTree,
} from '@flotilla/linux';
import { readTrashAges } from './trash-ages.ts';
import { type Send, createArchiveSender } from './archive-sender.ts';
import type { Suspensions } from './suspensions.ts';
import { findMissingDisk, surveyDisks } from './volume-disks.ts';

export interface VolumeFiles {
  list(): VolumeAnswers['list'];
  measure(directory: string, signal: AbortSignal): Promise<VolumeAnswers['measure']>;
  fingerprint(directory: string, signal: AbortSignal): Promise<VolumeAnswers['fingerprint']>;
  checksum(directory: string, signal: AbortSignal): Promise<VolumeAnswers['checksum']>;
  read(directory: string, send: Send, signal: AbortSignal, subdirectory?: string): Promise<VolumeAnswers['read']>;
  write(directory: string, piece: { readonly offset: number; readonly bytes: Buffer }): Promise<void>;
  finish(directory: string, end: ArchiveEnd, signal: AbortSignal): Promise<VolumeAnswers['finish']>;
  /** Returns a text that changes while the programs of a call, or of the upload to its directory, make progress. */
  readActivity(directory: string, call: AbortSignal): string;
  usage(): Promise<VolumeAnswers['usage']>;
  discard(directory: string, record: string): Promise<void>;
  trash(): VolumeAnswers['trash'];
  recover(names: { readonly source: string; readonly directory: string }): Promise<void>;
  remove(directory: string): Promise<void>;
  /**
   * Removes the temporary directories that an earlier kubelet of this node left behind while it was unpacking a
   * volume.
   */
  removeLeftovers(): Promise<void>;
}

interface ArchiveEnd {
  readonly sha256: string;
  /** The checksum of the source directory. If it is set, the unpacked files must match it exactly. */
  readonly originalChecksum: string | undefined;
}

export interface VolumeFilesOptions {
  readonly root: string;
  readonly nodeName: string;
  readonly trashMs: number;
  readonly suspensions: Suspensions;
  /** Returns how much the disk can take before it reaches an eviction threshold. */
  readonly readSpare: () => { readonly bytes: number; readonly inodes: number };
  /** Returns the running pods that use a directory, if there are any. Default: no pods are known. */
  readonly findWriters?: (directory: string, signal: AbortSignal) => Promise<TreeWriters | undefined>;
  /** Aborting this signal stops all uploads. */
  readonly signal: AbortSignal;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface Upload {
  readonly path: string;
  readonly tar: Unpacking;
  readonly hash: ReturnType<typeof createHash>;
  readonly abort: AbortController;
  receivedBytes: number;
  idleTimer: Timer | undefined;
}

/** An upload that receives no data for this long is discarded. */
const uploadIdleMs = 600_000;
const usageWaitMs = 2_000;
const volumeName = /^[a-z0-9][a-z0-9.-]*_[\w.-]*$/;

const failure = (text: string): OperatingError => new OperatingError('VOLUME_TRANSFER_FAILED', text);

const listEntries = (root: string): readonly string[] => (existsSync(root) ? readdirSync(root) : []);

/** Lists the directories that are named like volumes, whether or not a PersistentVolume refers to them. */
export function listVolumeDirectories(root: string): readonly string[] {
  return listEntries(root).filter((name) => volumeName.test(name));
}

export function createVolumeFiles(options: VolumeFilesOptions): VolumeFiles {
  const { root, nodeName, signal: closed, readSpare, clock, logger } = options;
  // The names of temporary directories include the node's name, because all nodes of a local cluster share `root`.
  const scratchPrefix = `.scratch_${nodeName}_`;
  const ownPrefix = `${scratchPrefix}${randomBytes(4).toString('hex')}_`;
  let scratchCount = 0;
  const scratchPath = (): string => join(root, `${ownPrefix}${scratchCount++}`);

  const pathOf = (directory: string): string => {
    if (!volumeName.test(directory.replace(/^\.trash_/, '')))
      throw failure(`"${directory}" is not the name of a volume`);
    return join(root, directory);
  };
  const existingPath = (directory: string): string => {
    const path = pathOf(directory);
    if (!existsSync(path)) throw failure(`the directory ${path} is missing`);
    const missingDisk = findMissingDisk(root, directory);
    if (missingDisk !== undefined) throw failure(missingDisk);
    return path;
  };

  const { uploads, begin, discard, advance } = trackUploads({ root, closed, pathOf, scratchPath });
  const sendArchive = createArchiveSender({ scratchPath, readSpare, clock });

  return {
    list: () => listDisk(options),
    readActivity: (directory, call) => readProgramActivity(uploads.get(directory)?.abort.signal ?? call),
    usage: usageReporter(options),
    measure: (directory, signal) => measureVolume(existingPath(directory), signal),
    fingerprint: (directory, signal) => inspectTree(existingPath(directory), signal),
    checksum: async (directory, signal) => ({ sha256: await checksumTree(existingPath(directory), signal) }),
    async read(directory, send, signal, subdirectory) {
      const path = existingPath(directory);
      const writers = subdirectory === undefined ? await options.findWriters?.(directory, signal) : undefined;
      const answer = await sendArchive({ path, subdirectory, writers, send, signal });
      // Check that the directory still exists. If it was removed during the read, `tar` would not fail but only omit
      // some files.
      existingPath(directory);
      return answer;
    },
    write(directory, { offset, bytes }) {
      if (offset === 0 && !uploads.has(directory)) begin(directory);
      return advance(directory, async (upload) => {
        if (offset !== upload.receivedBytes) throw failure(`expected offset ${upload.receivedBytes}, not ${offset}`);
        // An archive's size may be unknown in advance. The first piece is exempt, so that a reset always works.
        const spare = readSpare();
        if (offset > 0 && (spare.bytes < bytes.length || spare.inodes < 0))
          throw failure("the files don't fit on the disk without crossing its eviction threshold");
        upload.receivedBytes += bytes.length;
        upload.hash.update(bytes);
        await upload.tar.write(bytes);
        if (upload.abort.signal.aborted) return;
        upload.idleTimer = clock.after(uploadIdleMs, () => {
          discard(directory).catch((error: unknown) =>
            logger.warn('failed to discard an upload', { directory, reason: errorMessageOf(error) }),
          );
        });
      });
    },
    finish: (directory, { sha256, originalChecksum }, caller) =>
      advance(directory, async ({ path, tar, hash, abort }) => {
        const { signal } = abort;
        caller.throwIfAborted();
        caller.addEventListener('abort', () => abort.abort(), { once: true });
        if (hash.digest('hex') !== sha256) throw failure('the archive did not arrive as it was sent');
        const lostAttributes = await tar.finish();
        if (originalChecksum !== undefined && lostAttributes !== '')
          throw failure(`the file system can't hold the files' extended attributes or ACLs:\n${lostAttributes}`);
        await syncTree(path, signal);
        if (originalChecksum !== undefined && (await checksumTree(path, signal)) !== originalChecksum)
          throw failure('the copy differs from the original: the file system may lack a feature that the files need');
        const { hasFiles } = await measureTree(path, signal);
        signal.throwIfAborted();
        renameSync(path, pathOf(directory));
        uploads.delete(directory);
        await syncDirectory(root);
        return { hasFiles, lostAttributes };
      }),
    discard: (directory, record) => moveToTrash(pathOf(directory), record, clock.wallMs()),
    trash: () => describeTrash(options),
    async recover({ source, directory }) {
      if (existsSync(pathOf(directory))) throw failure(`the directory ${directory} exists already`);
      const path = existingPath(source);
      // Files that have filled the disk still fill it under their new name.
      options.suspensions.set(directory, options.suspensions.get(source));
      await recoverDirectory(path, pathOf(directory));
    },
    async remove(directory) {
      await discard(directory);
      await purgeDirectory(pathOf(directory));
    },
    async removeLeftovers() {
      for (const name of listEntries(root))
        if (name.startsWith(scratchPrefix) && !name.startsWith(ownPrefix)) await removeTree(join(root, name));
    },
  };
}

async function measureVolume(path: string, signal: AbortSignal): Promise<VolumeAnswers['measure']> {
  return { ...(await measureTree(path, signal)), inodes: await countTreeEntries(path, signal) };
}

function listDisk({ root, readSpare, trashMs }: VolumeFilesOptions): VolumeAnswers['list'] {
  const { bytes, inodes } = readSpare();
  const isDirectory = (name: string) => statSync(join(root, name), { throwIfNoEntry: false })?.isDirectory() === true;
  const lackingDisk = surveyDisks(root);
  return {
    path: root,
    directories: listEntries(root).filter(
      (name) => !name.startsWith('.') && name !== 'lost+found' && isDirectory(name) && !lackingDisk.has(name),
    ),
    spareBytes: bytes === Infinity ? undefined : Math.max(0, bytes),
    spareInodes: inodes === Infinity ? undefined : Math.max(0, inodes),
    trashMs,
  };
}

function describeTrash({ root, trashMs, clock }: VolumeFilesOptions): VolumeAnswers['trash'] {
  const ages = readTrashAges(root);
  const entries = listTrash(root).map((entry) => {
    const text = readTrashRecord(join(root, entry.directory));
    return {
      ...entry,
      expiresAtMs: clock.wallMs() + trashMs - (ages.get(entry.directory) ?? 0),
      record: text ? (JSON.parse(text) as TrashRecord) : undefined,
    };
  });
  return { entries };
}

/** Returns the operation `usage`. A slow measurement continues in the background, for the next call. */
function usageReporter({ root, suspensions, signal, clock, logger }: VolumeFilesOptions): VolumeFiles['usage'] {
  const sizes = new Map<string, number>();
  let measuring: Promise<void> | undefined;
  const measureAll = async (directories: readonly string[]): Promise<void> => {
    for (const known of sizes.keys()) if (!directories.includes(known)) sizes.delete(known);
    for (const directory of directories) {
      await measureTree(join(root, directory), signal).then(
        ({ bytes }) => sizes.set(directory, bytes),
        (error: unknown) => logger.warn('failed to measure a volume', { directory, reason: errorMessageOf(error) }),
      );
    }
  };
  return async () => {
    const directories = listVolumeDirectories(root);
    measuring ??= measureAll(directories).finally(() => (measuring = undefined));
    await within(measuring, { clock, timeoutMs: usageWaitMs });
    return {
      bytes: Object.fromEntries(sizes),
      suspended: [...directories, ...listTrash(root).map(({ directory }) => directory)].filter(
        (name) => suspensions.get(name) === 'suspended',
      ),
    };
  };
}

interface UploadOptions {
  readonly root: string;
  /** Aborting this signal stops all uploads. */
  readonly closed: AbortSignal;
  readonly pathOf: (directory: string) => string;
  /** Returns an unused path below `root`. */
  readonly scratchPath: () => string;
}

/**
 * Tracks the uploads in progress, keyed by the name of their target directory. Each upload is unpacked into a temporary
 * directory.
 */
function trackUploads({ root, closed, pathOf, scratchPath }: UploadOptions) {
  const uploads = new Map<string, Upload>();

  const begin = (directory: string): Upload => {
    if (existsSync(pathOf(directory))) throw failure(`the directory ${directory} exists already`);
    const [path, abort] = [scratchPath(), new AbortController()];
    mkdirSync(root, { recursive: true, mode: 0o700 });
    mkdirSync(path);
    // Make the directory world-writable, because containers may run as any user. An entry for `.` in the archive
    // overrides this mode.
    chmodSync(path, 0o777);
    const tar = unpackTree(path, abort.signal);
    const upload = { path, tar, hash: createHash('sha256'), abort, receivedBytes: 0, idleTimer: undefined };
    uploads.set(directory, upload);
    return upload;
  };

  const stop = ({ abort, idleTimer }: Upload): void => {
    idleTimer?.cancel();
    abort.abort();
  };
  closed.addEventListener('abort', () => uploads.forEach(stop), { once: true });

  const discard = async (directory: string): Promise<void> => {
    const upload = uploads.get(directory);
    if (!upload) return;
    uploads.delete(directory);
    stop(upload);
    await upload.tar.ended;
    await removeTree(upload.path);
  };

  /** Runs one step of an upload. If the step fails, the whole upload is discarded. */
  const advance = async <T>(directory: string, step: (upload: Upload) => Promise<T>): Promise<T> => {
    const upload = uploads.get(directory);
    if (!upload) throw failure('the upload has ended, because it was idle or the kubelet has restarted');
    upload.idleTimer?.cancel();
    try {
      return await step(upload);
    } catch (error) {
      await discard(directory);
      throw error;
    }
  };

  return { uploads, begin, discard, advance };
}
