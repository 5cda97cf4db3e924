/**
 * Saves V8's compiled code on disk so that later processes start faster. V8 compiles each function at its first call,
 * which accounts for a third of a store member's start time. V8 can export the compiled code of a script and import it
 * in another process. Node's own module cache (`module.enableCompileCache`) does not help, because it is created before
 * a module has run and so contains none of the module's functions.
 *
 * Cached code runs with the current user's privileges, so it is stored only in a directory that this user owns and that
 * nobody else can access. V8 does not validate the code, so each file ends with a checksum.
 */
import { existsSync, lstatSync, mkdirSync, readFileSync, readdirSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { cachedDataVersionTag, deserialize, serialize } from 'node:v8';
import { Script } from 'node:vm';
import { crc32 } from 'node:zlib';
import { writeFileAtomically } from '../disk/atomic-file.ts';

export interface CodeCache {
  /** Compiles a chunk of the bundle, from its cached code if there is any. */
  compile(source: string, filename: string, id: number): Script;
  /** Writes the cache, if a chunk had to be compiled from its source. */
  save(): void;
}

/** @param name identifies the bundle's version and what it is run for */
export function openCodeCache(name: string): CodeCache {
  const [directory, engine] = [privateDirectory(), engineKey()];
  const file = directory && engine && join(directory, `${name}-${engine}`);
  const kept = (file && readKept(file)) || new Map<number, Buffer>();
  const scripts = new Map<number, Script>();
  let [isComplete, isSaved] = [true, false];
  return {
    compile(source, filename, id) {
      const cachedData = kept.get(id);
      const script = new Script(source, { filename, ...(cachedData && { cachedData }) });
      isComplete &&= script.cachedDataRejected === false;
      scripts.set(id, script);
      return script;
    },
    save() {
      if (file && !isComplete && !isSaved) {
        for (const [id, script] of scripts) kept.set(id, script.createCachedData());
        keep(file, serialize(kept));
      }
      isSaved = true;
      // A daemon runs for months, and needs these megabytes no longer.
      kept.clear();
      scripts.clear();
    },
  };
}

/**
 * Returns a key that identifies this build of V8 and its settings, or undefined if the Node binary cannot be found.
 * Loading code from another build crashes the process. V8's version tag is not enough: it covers V8's version, its
 * flags and the CPU features, but not Node's patches to V8.
 */
function engineKey(): string | undefined {
  const binary = statSync(process.execPath, { throwIfNoEntry: false });
  if (!binary) return undefined;
  return [process.version, process.arch, cachedDataVersionTag(), binary.size, Math.trunc(binary.mtimeMs)].join('-');
}

/**
 * Creates and returns the cache directory, which only the current user can access. Returns undefined if no such
 * directory is available, or if Node's own compile cache is disabled.
 */
function privateDirectory(): string | undefined {
  const uid = process.getuid?.();
  if (uid === undefined || process.env['NODE_DISABLE_COMPILE_CACHE'] || !existsSync(tmpdir())) return undefined;
  const path = join(tmpdir(), `flotilla-code-${outerUid(uid)}`);
  try {
    mkdirSync(path, { mode: 0o700, recursive: true });
    const found = lstatSync(path);
    return found.isDirectory() && found.uid === uid && (found.mode & 0o077) === 0 ? path : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Returns the user's uid outside the current user namespace. Inside a user namespace every user has uid 0, so the cache
 * directory would otherwise get the same name as root's.
 */
function outerUid(uid: number): number {
  const map = '/proc/self/uid_map';
  const [, outer] = (uid === 0 && existsSync(map) && /^ *0 +(\d+)/m.exec(readFileSync(map, 'utf8'))) || [];
  return Number(outer ?? uid);
}

const sumBytes = 4;

/** Returns the cached code, or undefined when it is missing or damaged. */
function readKept(path: string): Map<number, Buffer> | undefined {
  try {
    const bytes = readFileSync(path);
    const code = bytes.subarray(0, -sumBytes);
    return crc32(code) === bytes.readUInt32LE(code.length) ? (deserialize(code) as Map<number, Buffer>) : undefined;
  } catch {
    return undefined;
  }
}

/** Writes the code and its checksum to a cache file atomically. A failure is harmless and is ignored. */
function keep(path: string, code: Buffer): void {
  const sum = Buffer.alloc(sumBytes);
  sum.writeUInt32LE(crc32(code));
  try {
    writeFileAtomically(path, Buffer.concat([code, sum]));
    removeOldest(dirname(path));
  } catch {
    // The cache is optional, so errors such as a full disk or a denied write are ignored.
  }
}

/**
 * Maximum number of files in the cache directory. Each version of Flotilla or Node adds about 30 files of 1 to 4 MB
 * each.
 */
const maxFiles = 100;

function removeOldest(directory: string): void {
  const files = readdirSync(directory).map((name) => {
    const path = join(directory, name);
    return { path, writtenMs: statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0 };
  });
  for (const { path } of files.sort((a, b) => b.writtenMs - a.writtenMs).slice(maxFiles)) rmSync(path, { force: true });
}
