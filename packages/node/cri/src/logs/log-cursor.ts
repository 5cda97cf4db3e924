/**
 * Tracks a reader's position in the rotated files of a container's log.
 *
 * Rotation deletes the oldest file even if a reader has not read it yet. A deleted file stays readable while it is
 * open, so the cursor opens each file as soon as the file appears. That lets a slow follower fall behind without losing
 * lines. Open deleted files still use disk space, so their number is limited. When the cursor does lose a file, it
 * reports a gap.
 */
import { closeSync, fstatSync, openSync, read, statSync } from 'node:fs';
import { promisify } from 'node:util';
import { tolerate } from '@flotilla/base';
import { closedLogFiles, defaultLogLimits } from './log-files.ts';

/**
 * Says whether lines are missing from a log. `possible` means that the log was rotated an unknown number of times
 * before the cursor noticed, so a file may have been missed.
 */
export type Gap = 'certain' | 'possible';

/**
 * One result of reading a log: either a batch of entries without their newlines, or a marker that entries are missing
 * at this point.
 */
export type LogPart = { readonly lines: readonly Buffer[] } | { readonly gap: Gap };

interface OpenFile {
  readonly fd: number;
  readonly inode: bigint;
  position: number;
  /** The incomplete last line of the bytes that have been read up to `position`. */
  rest: Buffer;
  gapBefore?: Gap;
}

/**
 * The maximum number of deleted log files that a cursor keeps open in order to read them later. All slow followers of a
 * log hold the same files, so more followers do not use more disk space.
 */
const maxDeletedFiles = 5;
const blockBytes = 64 * 1024;
const newline = 0x0a;
const readAt = promisify(read);

export class LogCursor {
  readonly #path: string;
  /**
   * The file before the current one. The cursor keeps reading it, because containerd flushes its last buffer to a
   * rotated file after it has created the next file.
   */
  #previous: OpenFile | undefined;
  #current: OpenFile | undefined;
  /** The open files that follow the current file and have not been read yet, oldest first. */
  readonly #waiting: OpenFile[];

  /** Opens all existing files of the log, and of the log that precedes it. The caller must call `close`. */
  constructor(path: string, earlierPath?: string) {
    this.#path = path;
    this.#waiting = [earlierPath ?? [], path].flat().flatMap((one) => openFilesAfter(one, undefined).files);
  }

  /** Skips all but the last `count` entries. It must be called before the first `read`. */
  async seekToTail(count: number): Promise<void> {
    const files = this.#waiting.slice();
    let wanted = count;
    for (const file of files.toReversed()) {
      const { position, lines } = await findTail(file, wanted);
      wanted -= lines;
      if (position === 0 && wanted > 0) continue;
      file.position = position;
      closeAll(this.#waiting.splice(0, files.indexOf(file)));
      return;
    }
  }

  /** Opens the files that have appeared since the last call. It may be called during a `read`. */
  openNewFiles(): void {
    const newest = this.#waiting.at(-1) ?? this.#current;
    if (newest && newest.inode === inodeAt(this.#path)) return;
    const { files, filesOnDisk, followsOn } = openFilesAfter(this.#path, newest);
    const [first] = files;
    if (!first) return;
    if (newest ? !followsOn : files.length >= defaultLogLimits.logMaxFiles) first.gapBefore = 'possible';
    this.#waiting.push(...files);
    const dropped = this.#waiting.splice(0, this.#waiting.length - filesOnDisk - maxDeletedFiles);
    closeAll(dropped);
    if (dropped.length > 0 && this.#waiting[0]) this.#waiting[0].gapBefore = 'certain';
  }

  /** Returns the next part of the log, or undefined at the end of the open files. */
  async read(): Promise<LogPart | undefined> {
    for (;;) {
      // Check for a newer file before reading. Otherwise the current file could grow and be rotated during the reads,
      // and its last lines would be skipped.
      const isRotated = this.#waiting.length > 0;
      const block = await readBlock(this.#current);
      const lateBlock = await readBlock(this.#previous);
      if (this.#previous && lateBlock.length > 0) return { lines: consume(this.#previous, lateBlock) };
      if (this.#current && block.length > 0) return { lines: consume(this.#current, block) };
      if (!isRotated) return undefined;
      closeAll([this.#previous]);
      this.#previous = this.#current;
      this.#current = this.#waiting.shift();
      if (this.#current?.gapBefore) return { gap: this.#current.gapBefore };
    }
  }

  close(): void {
    closeAll([this.#previous, this.#current, ...this.#waiting]);
  }
}

interface NewFiles {
  /** The newly opened files, oldest first. */
  readonly files: OpenFile[];
  /** The total number of the log's files on disk, including those that were known before. */
  readonly filesOnDisk: number;
  /**
   * True if the newest log file that the reader already knew still exists on disk, which proves that rotation has not
   * deleted any newer file.
   */
  readonly followsOn: boolean;
}

/** Opens the files of a log that are newer than `known`. Retries if the log is rotated while they are being opened. */
function openFilesAfter(path: string, known: OpenFile | undefined): NewFiles {
  for (;;) {
    const opened: OpenFile[] = [];
    const open = (one: string): OpenFile | undefined => {
      const file = openIfThere(one);
      if (file) opened.push(file);
      return file;
    };
    let files: OpenFile[] = [];
    try {
      const growing = open(path);
      const rotated = closedLogFiles(path);
      // Rotation deletes the oldest files first, so opening the files newest first guarantees that none is missing
      // between two opened files.
      const newestFirst = [growing, ...rotated.toReversed().map(open)].filter((file) => file !== undefined);
      if (inodeAt(path) !== growing?.inode) continue;
      const distinct = [...new Map(newestFirst.map((file) => [file.inode, file])).values()].toReversed();
      const knownIndex = distinct.findIndex(({ inode }) => inode === known?.inode);
      files = distinct.slice(knownIndex + 1);
      return { files, filesOnDisk: distinct.length, followsOn: knownIndex >= 0 };
    } finally {
      closeAll(opened.filter((file) => !files.includes(file)));
    }
  }
}

function inodeAt(path: string): bigint | undefined {
  return statSync(path, { bigint: true, throwIfNoEntry: false })?.ino;
}

function openIfThere(path: string): OpenFile | undefined {
  return tolerate(['ENOENT'], () => {
    const fd = openSync(path, 'r');
    return { fd, inode: fstatSync(fd, { bigint: true }).ino, position: 0, rest: Buffer.alloc(0) };
  });
}

function closeAll(files: readonly (OpenFile | undefined)[]): void {
  for (const file of files) if (file) closeSync(file.fd);
}

async function readBlock(file: OpenFile | undefined): Promise<Buffer> {
  if (!file) return Buffer.alloc(0);
  const { buffer, bytesRead } = await readAt(file.fd, Buffer.allocUnsafe(blockBytes), 0, blockBytes, file.position);
  return buffer.subarray(0, bytesRead);
}

/** Moves the file's position past a block, and returns the lines that the block completes. */
function consume(file: OpenFile, block: Buffer): Buffer[] {
  const bytes = Buffer.concat([file.rest, block]);
  const lines: Buffer[] = [];
  let start = 0;
  for (let end = bytes.indexOf(newline); end !== -1; end = bytes.indexOf(newline, start)) {
    lines.push(bytes.subarray(start, end));
    start = end + 1;
  }
  file.position += block.length;
  file.rest = Buffer.from(bytes.subarray(start));
  return lines;
}

/**
 * Returns the offset at which the last `count` lines of a file start, and the number of lines found, which is smaller
 * if the file is short.
 */
async function findTail({ fd }: OpenFile, count: number): Promise<Record<'position' | 'lines', number>> {
  let lines = 0;
  for (let end = fstatSync(fd).size; end > 0;) {
    const start = Math.max(0, end - blockBytes);
    const { buffer, bytesRead } = await readAt(fd, Buffer.alloc(end - start), 0, end - start, start);
    for (let i = bytesRead - 1; i >= 0; i--) {
      if (buffer[i] !== newline) continue;
      if (lines === count) return { position: start + i + 1, lines };
      lines++;
    }
    end = start;
  }
  return { position: 0, lines };
}
