/**
 * Manages the files for large values, in the folder `values` inside the LevelDB directory. The files are append-only.
 * An overwritten or deleted value stays in place until its whole file is removed.
 *
 * Invariants:
 * - When `append` returns, the values and the file's directory entry are durable.
 * - Only the process that created a file appends to it, and never after a failed write.
 * - A file that is still empty after a failed write is removed, because a full disk causes many retries.
 */
import { closeSync, openSync, readSync, readdirSync } from 'node:fs';
import { type FileHandle, mkdir, open, rm, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { errorCodeOf, errorMessageOf, syncDirectory, tolerate } from '@flotilla/base';
import { LRUCache } from 'lru-cache';
import { stateDamaged } from '../format/rows.ts';
import type { SyncOptions } from './state-database.ts';
import type { ValuePlace } from './value-place.ts';

const defaultFileBytes = 64 * 1024 * 1024;
/** Maximum number of value files that are kept open for reading single values. */
const openFilesMax = 16;

/** A value file that is open for appending. It is an interface so that tests can inject write failures. */
export interface ValueWriter {
  /** Appends the values to the file, and resolves when they are durable. */
  append(values: readonly Uint8Array[]): Promise<void>;
  close(): Promise<void>;
}

export type CreateValueFile = (path: string) => Promise<ValueWriter>;

interface CurrentFile {
  readonly number: number;
  readonly writer: ValueWriter;
}

export interface ValueFilesOptions extends SyncOptions {
  /** The directory of the LevelDB database. The value files are in its `values` subfolder. */
  readonly directory: string;
  readonly createFile?: CreateValueFile;
  /** The size in bytes at which a value file is closed and a new one is started. Default: 64 MiB. */
  readonly fileBytes?: number;
}

export interface FinishedFile {
  readonly number: number;
  readonly length: number;
}

export class ValueFiles {
  /** The size in bytes at which a value file is closed and a new one is started. */
  readonly fileBytes: number;
  readonly #folder: string;
  readonly #syncs: boolean;
  readonly #createFile: CreateValueFile;
  /** The length of each value file in bytes, by file number. */
  readonly #lengths: Map<number, number>;
  #lastNumber: number;
  /** True once the `values` folder has been created and its directory entry is durable. */
  #hasFolder = false;
  #current: CurrentFile | undefined;
  /** The open file descriptors for reading, by file number. */
  readonly #descriptors = new LRUCache<number, number>({
    max: openFilesMax,
    memoMethod: (number) => openSync(this.pathOf(number), 'r'),
    dispose: (descriptor) => closeSync(descriptor),
  });

  private constructor(options: ValueFilesOptions, lengths: Map<number, number>) {
    this.#folder = folderOf(options.directory);
    this.#syncs = options.syncs ?? true;
    this.#createFile = options.createFile ?? ((path) => createValueFile(path, { syncs: this.#syncs }));
    this.fileBytes = options.fileBytes ?? defaultFileBytes;
    this.#lengths = lengths;
    this.#lastNumber = Math.max(0, ...lengths.keys());
  }

  static async open(options: ValueFilesOptions): Promise<ValueFiles> {
    return new ValueFiles(options, await findLengths(folderOf(options.directory)));
  }

  /** Returns the number and length of every value file except the one that is being appended to. */
  finished(): readonly FinishedFile[] {
    const current = this.#current?.number;
    return [...this.#lengths].flatMap(([number, length]) => (number === current ? [] : [{ number, length }]));
  }

  pathOf(number: number): string {
    return join(this.#folder, nameOf(number));
  }

  /**
   * Appends values to the current file, syncs it, and returns their locations.
   * @throws the file system's error if the write fails. None of the values then counts as appended.
   */
  async append(values: readonly Uint8Array[]): Promise<readonly ValuePlace[]> {
    const current = this.#current ?? (await this.#begin());
    try {
      await current.writer.append(values);
    } catch (error) {
      // The file is closed to further appends, because it is unknown how much of the failed write reached it.
      await this.endCurrent();
      if (this.#lengths.get(current.number) === 0) await this.remove(current.number);
      throw error;
    }
    const { number } = current;
    let end = this.#lengths.get(number) ?? 0;
    const places = values.map(({ length }) => {
      const offset = end;
      end += length;
      return { file: number, offset, length };
    });
    this.#lengths.set(number, end);
    if (end >= this.fileBytes) await this.endCurrent();
    return places;
  }

  /**
   * Checks that a value's location is within an existing value file.
   * @throws OperatingError `STATE_DAMAGED` if the file is missing or too short
   */
  check(place: ValuePlace): void {
    const length = this.#lengths.get(place.file);
    if (length === undefined) throw stateDamaged(`${this.pathOf(place.file)} is missing`);
    if (place.offset + place.length > length) throw this.tooShort(place);
  }

  /**
   * Reads a value synchronously.
   * @throws OperatingError `STATE_DAMAGED` if the file is missing, too short or unreadable
   */
  read(place: ValuePlace): Uint8Array {
    const bytes = new Uint8Array(place.length);
    try {
      const descriptor = this.#descriptors.memo(place.file);
      for (let done = 0; done < bytes.length;) {
        const count = readSync(descriptor, bytes, done, bytes.length - done, place.offset + done);
        if (count === 0) throw this.tooShort(place);
        done += count;
      }
    } catch (error) {
      throw this.readFailure(place.file, error);
    }
    return bytes;
  }

  /** Closes the current value file, so that the next append starts a new one. */
  async endCurrent(): Promise<void> {
    const current = this.#current;
    this.#current = undefined;
    await current?.writer.close();
  }

  async remove(number: number): Promise<void> {
    this.#descriptors.delete(number);
    this.#lengths.delete(number);
    await rm(this.pathOf(number), { force: true });
  }

  async close(): Promise<void> {
    this.#descriptors.clear();
    await this.endCurrent();
  }

  tooShort({ file, offset, length }: ValuePlace): Error {
    return stateDamaged(`${this.pathOf(file)} ends before the ${length} bytes at offset ${offset}`);
  }

  /** Returns the error to throw when a file cannot be read. */
  readFailure(number: number, error: unknown): unknown {
    if (errorCodeOf(error) === 'STATE_DAMAGED') return error;
    if (errorCodeOf(error) === 'ENOENT') return stateDamaged(`${this.pathOf(number)} is missing`, error);
    return stateDamaged(`${this.pathOf(number)} cannot be read (${errorMessageOf(error)})`, error);
  }

  async #begin(): Promise<CurrentFile> {
    await mkdir(this.#folder, { recursive: true });
    if (!this.#hasFolder && this.#syncs) await syncDirectory(dirname(this.#folder));
    this.#hasFolder = true;
    // The file number is used up before the file is created, because a failed creation may still leave the file on
    // disk.
    const number = ++this.#lastNumber;
    const writer = await this.#createFile(this.pathOf(number));
    this.#lengths.set(number, 0);
    this.#current = { number, writer };
    return this.#current;
  }
}

async function findLengths(folder: string): Promise<Map<number, number>> {
  const lengths = new Map<number, number>();
  for (const name of tolerate(['ENOENT'], () => readdirSync(folder)) ?? []) {
    const number = /^(\d{6,})\.values$/.exec(name)?.[1];
    if (number !== undefined) lengths.set(Number(number), (await stat(join(folder, name))).size);
  }
  return lengths;
}

function folderOf(directory: string): string {
  return join(directory, 'values');
}

function nameOf(number: number): string {
  return `${String(number).padStart(6, '0')}.values`;
}

/** Creates a new value file and makes its directory entry durable. The file must not exist yet. */
async function createValueFile(path: string, { syncs }: { readonly syncs: boolean }): Promise<ValueWriter> {
  const handle = await open(path, 'wx', 0o600);
  try {
    if (syncs) await syncDirectory(dirname(path));
  } catch (error) {
    await handle.close();
    await rm(path, { force: true });
    throw error;
  }
  return {
    async append(values) {
      await writeAll(handle, values);
      if (syncs) await handle.datasync();
    },
    close: () => handle.close(),
  };
}

/** Writes all the values to the file. It loops, because one system call may write only part of them. */
async function writeAll(handle: FileHandle, values: readonly Uint8Array[]): Promise<void> {
  let left = values;
  while (left.length > 0) {
    const { bytesWritten } = await handle.writev(left);
    left = behind(left, bytesWritten);
  }
}

/** Returns what remains of the values after the first `bytes` bytes. */
function behind(values: readonly Uint8Array[], bytes: number): readonly Uint8Array[] {
  let rest = bytes;
  for (const [i, value] of values.entries()) {
    if (rest < value.length) return [value.subarray(rest), ...values.slice(i + 1)];
    rest -= value.length;
  }
  return [];
}
