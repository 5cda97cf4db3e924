/**
 * Reserves disk space for the log, so that a member keeps working while another program fills the disk. Only the log
 * needs space in that situation, because the applied state is held in memory (`member/held-state.ts`).
 *
 * Freeing reserved space on demand would not work, because any other writer could take it first. Instead, the log
 * writes into blocks that its files already own: those of the current segment, and those of empty spare files that
 * become the next segments. The blocks are allocated beyond the end of each file, so the log format is unchanged.
 * Node.js has no `fallocate` call, so this runs the `fallocate` program from util-linux.
 */
import {
  closeSync,
  existsSync,
  mkdirSync,
  openSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  statfsSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { type Clock, type Logger, errorMessageOf, removeOwnTree, poll } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import type { Files } from './files.ts';
import { logName } from './wal-directory.ts';

export interface SegmentReserveOptions {
  /** The directory that holds `log/`. */
  readonly directory: string;
  /**
   * Number of spare files: empty files with preallocated space that become future log segments. Together they take at
   * most a sixteenth of the disk.
   */
  readonly spares: number;
  readonly segmentBytes: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Space allocated per segment, relative to the segment size. It is above 1 because a segment ends only after the batch
 * that exceeds that size.
 */
const allocationFactor = 1.25;
const maxDiskShare = 1 / 16;
/**
 * The disk space, in bytes, that is left free when Raft log segments are preallocated. The database that holds the
 * applied state may need to write this much when it is opened.
 */
const workingBytes = 32 * 1024 * 1024;
const refillEveryMs = 10_000;

/**
 * Wraps `files` so that disk space is preallocated for log segments. If the disk is full, deletes one preallocated
 * spare segment file, to free the space that the member needs to start.
 */
export function reserveSegments(files: Files, options: SegmentReserveOptions): Files {
  const [spare] = listSpares(options);
  if (spare !== undefined && measureDisk(options).freeBytes < workingBytes) rmSync(spare);
  return {
    ...files,
    async open(path, mode) {
      if (dirname(path) !== join(options.directory, logName)) return await files.open(path, mode);
      const isSpare = mode === 'create' && !existsSync(path) && takeSpare(path, options);
      const file = await files.open(path, isSpare ? 'existing' : mode);
      const closed = new AbortController();
      void keepReserve(path, options, closed.signal);
      return {
        ...file,
        async truncate(size) {
          const reservedBytes = Math.min(allocatedBytes(path), bytesPerSegment(options));
          await file.truncate(size);
          // Truncating a torn tail also frees the preallocated blocks. Reallocate them immediately, because the
          // background preallocation does nothing while the disk is full.
          if (reservedBytes > size) await allocate(path, reservedBytes).catch((error: unknown) => warn(options, error));
        },
        close() {
          closed.abort();
          return file.close();
        },
      };
    },
  };
}

/** Deletes the spare segment files of a data directory. Call this when no member will use the directory again. */
export async function removeSpareSegments(directory: string): Promise<void> {
  await removeOwnTree(spareDirectory({ directory }));
}

const spareDirectory = ({ directory }: { readonly directory: string }): string => join(directory, 'reserve');
const bytesPerSegment = ({ segmentBytes }: SegmentReserveOptions): number => Math.ceil(allocationFactor * segmentBytes);
const allocatedBytes = (path: string): number => 512 * (statSync(path, { throwIfNoEntry: false })?.blocks ?? 0);
const allocate = (path: string, bytes: number) =>
  runProgram(['fallocate', '--keep-size', '--length', String(bytes), path]);

function warn({ logger }: SegmentReserveOptions, error: unknown): void {
  logger.warn('failed to reserve disk space for the log', { reason: errorMessageOf(error) });
}

function listSpares(options: SegmentReserveOptions): readonly string[] {
  const directory = spareDirectory(options);
  return existsSync(directory) ? readdirSync(directory).map((name) => join(directory, name)) : [];
}

function takeSpare(segment: string, options: SegmentReserveOptions): boolean {
  for (const spare of listSpares(options)) {
    const { size, nlink } = statSync(spare);
    if (size === 0 && nlink === 1) {
      renameSync(spare, segment);
      return true;
    }
    // This is not an unused spare file. It has become a log segment, but a power loss during the rename left it linked
    // under its old name too. Remove that name.
    rmSync(spare);
  }
  return false;
}

function measureDisk({ directory }: SegmentReserveOptions): { readonly freeBytes: number; readonly sizeBytes: number } {
  const { bsize, blocks, bfree, bavail } = statfsSync(directory);
  return { freeBytes: bsize * (process.getuid?.() === 0 ? bfree : bavail), sizeBytes: bsize * blocks };
}

/**
 * Reserves disk space for the log in the background, retrying until all of it is allocated or the segment is closed.
 * Never rejects, because the log also works without a reserve.
 */
async function keepReserve(segment: string, options: SegmentReserveOptions, signal: AbortSignal): Promise<void> {
  try {
    await poll(() => refill(segment, options, signal), { clock: options.clock, signal, interval: refillEveryMs });
  } catch (error) {
    if (!signal.aborted) warn(options, error);
  }
}

/**
 * Preallocates space for the current segment and the spare files.
 * @returns false if the disk is currently too full
 * @throws Error if the file system cannot preallocate space
 */
async function refill(segment: string, options: SegmentReserveOptions, signal: AbortSignal): Promise<boolean> {
  const bytes = bytesPerSegment(options);
  const count = Math.min(options.spares, Math.floor((maxDiskShare * measureDisk(options).sizeBytes) / bytes));
  const spares = Array.from({ length: count }, (_, i) => join(spareDirectory(options), `spare-${i}`));
  const isAllocated = (path: string): boolean => allocatedBytes(path) >= bytes;
  const isFull = (): boolean => measureDisk(options).freeBytes < bytes + 2 * workingBytes;
  for (const path of [segment, ...spares].filter((one) => !isAllocated(one))) {
    if (signal.aborted || isFull()) return false;
    mkdirSync(spareDirectory(options), { recursive: true, mode: 0o700 });
    if (path !== segment) closeSync(openSync(path, 'a', 0o600));
    const { stderr } = await allocate(path, bytes);
    if (isAllocated(path)) continue;
    // The allocation failed. If the disk has filled up meanwhile, retry later instead of reporting an error.
    if (isFull()) return false;
    throw new Error(stderr.trim() || 'the file system does not allocate space in advance');
  }
  return true;
}
