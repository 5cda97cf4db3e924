/**
 * Manages the directory of the applied state. It contains one subdirectory per generation, each a database, and a
 * record that names the current generation.
 *
 *   current             the record that names the current generation
 *   generation-000001   a database
 *
 * Short operations are synchronous, because they run at startup, when other parts of the process keep the thread pool
 * busy.
 */
import { type Dirent, existsSync, mkdirSync, readFileSync, readdirSync, renameSync } from 'node:fs';
import { readdir, stat } from 'node:fs/promises';
import { dirname, join, sep } from 'node:path';
import {
  removeOwnTree,
  syncDirectory,
  tolerate,
  tolerateAsync,
  writeFileAtomically,
  writeFileDurably,
} from '@flotilla/base';
import { copyAtRest } from './generation-copy.ts';
import { rejectIfLocked } from './database/level-database.ts';
import type { MemoryDatabases } from './database/memory-database.ts';
import type { SyncOptions } from './database/state-database.ts';

/** The operations on the state directory. It is an interface so that a simulator can keep the directory in memory. */
export interface StateDirectory {
  readonly path: string;
  /** Reads the record that names the current generation. Returns undefined if there is no record. */
  readCurrent(): Promise<Uint8Array | undefined>;
  /**
   * Atomically replaces the record that names the database subdirectory currently in use. A crash leaves the old or the
   * new record, and always the new one once the promise has resolved.
   */
  writeCurrent(record: Uint8Array): Promise<void>;
  /** Returns the directory names of all generations. */
  generations(): Promise<readonly string[]>;
  removeGeneration(name: string): Promise<void>;
  /**
   * Copies a generation (a subdirectory that holds one database) to the unused name `copy`. The original is still open,
   * but must accept no more writes. Returns false, and makes no copy, if the files kept changing.
   */
  copyGeneration(name: string, copy: string): Promise<boolean>;
  /** Returns the total size of a generation's files, in bytes. */
  sizeOf(name: string): Promise<number>;
  /**
   * Moves a damaged state to an unused name beside this directory, and leaves this directory empty. Returns the new
   * path, or undefined if no files were kept.
   * @throws OperatingError `STATE_LOCKED` if another process has the state open
   */
  setAside(): Promise<string | undefined>;
}

const generationPattern = /^generation-\d{6,}$/;

export function openStateDirectory(path: string, { syncs = true }: SyncOptions = {}): StateDirectory {
  const currentPath = join(path, 'current');
  return {
    path,
    async readCurrent() {
      return tolerate(['ENOENT'], () => readFileSync(currentPath));
    },
    async writeCurrent(record) {
      mkdirSync(path, { recursive: true });
      const temporary = `${currentPath}.new`;
      if (syncs) await writeFileDurably(currentPath, record, { temporary });
      else writeFileAtomically(currentPath, record, { temporary });
    },
    generations: async () => generationsIn(path),
    removeGeneration: (name) => removeOwnTree(join(path, name)),
    copyGeneration: (name, copy) => copyAtRest(join(path, name), join(path, copy)),
    async sizeOf(name) {
      const entries = await entriesIn(join(path, name));
      const files = entries.filter((entry) => entry.isFile()).map((file) => join(file.parentPath, file.name));
      const sizes = await Promise.all(files.map(sizeOfFile));
      return sizes.reduce((sum, size) => sum + size, 0);
    },
    async setAside() {
      for (const name of generationsIn(path)) await rejectIfLocked(join(path, name));
      const kept = namesIn(path).length > 0 ? unusedPath(`${path}.damaged`) : undefined;
      if (kept !== undefined) renameSync(path, kept);
      mkdirSync(path, { recursive: true, mode: 0o700 });
      if (syncs) await syncDirectory(dirname(path));
      return kept;
    },
  };
}

function generationsIn(path: string): readonly string[] {
  return namesIn(path).filter((name) => generationPattern.test(name));
}

function namesIn(path: string): readonly string[] {
  return tolerate(['ENOENT'], () => readdirSync(path)) ?? [];
}

function unusedPath(stem: string): string {
  let number = 1;
  while (existsSync(`${stem}-${number}`)) number++;
  return `${stem}-${number}`;
}

/** Creates an in-memory StateDirectory. Its content lasts as long as the returned object. */
export function createMemoryStateDirectory(path: string, { batches, copy, sizeOf }: MemoryDatabases): StateDirectory {
  let current: Uint8Array | undefined;
  const prefix = join(path, sep);
  return {
    path,
    readCurrent: () => Promise.resolve(current),
    writeCurrent(record) {
      current = record.slice();
      return Promise.resolve();
    },
    generations() {
      const names = [...batches.keys()].filter((name) => name.startsWith(prefix));
      return Promise.resolve(names.map((name) => name.slice(prefix.length)));
    },
    removeGeneration(name) {
      batches.delete(prefix + name);
      return Promise.resolve();
    },
    copyGeneration(name, target) {
      copy(prefix + name, prefix + target);
      return Promise.resolve(true);
    },
    sizeOf: (name) => Promise.resolve(sizeOf(prefix + name)),
    setAside() {
      current = undefined;
      for (const name of batches.keys()) if (name.startsWith(prefix)) batches.delete(name);
      return Promise.resolve(undefined);
    },
  };
}

/** Lists a directory recursively. Returns an empty list if the directory has been deleted along with its database. */
async function entriesIn(directory: string): Promise<readonly Dirent[]> {
  return (await tolerateAsync(['ENOENT'], () => readdir(directory, { recursive: true, withFileTypes: true }))) ?? [];
}

/** Returns the size of a file in bytes, or 0 if the file was deleted during the measurement. */
async function sizeOfFile(path: string): Promise<number> {
  return (await tolerateAsync(['ENOENT'], () => stat(path)))?.size ?? 0;
}
