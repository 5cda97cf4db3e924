/**
 * V8's code cache, kept between runs. V8 compiles a function at its first call, which takes a third of a member's
 * start time. V8 can export the compiled code of a script, and import it in another process. Node's own cache of
 * modules (`module.enableCompileCache`) is made before a module has run, and holds none of the functions inside.
 *
 * Cached code runs with this user's rights, so it is kept only in a directory that belongs to this user and that nobody
 * else can enter. V8 does not check the code, so each file ends with a checksum.
 */
import { existsSync, lstatSync, mkdirSync, readFileSync, readdirSync, rmSync, statSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { cachedDataVersionTag } from 'node:v8';
import { Script } from 'node:vm';
import * as zlib from 'node:zlib';
import { writeFileAtomically } from '@flotilla/base/atomic-file';

/** The function of a script. It gets the variables of a module, and calls `keepCode` once all code that a start needs has run. */
type ScriptFunction = (require: NodeJS.Require, filename: string, keepCode: () => void) => void;

/** A script's first line is a comment with a digest, which identifies that version of the script. */
const digestPattern = /^[/][/](\w{32,})\n/;

/** The third parameter of the script in which this module runs. Outside of the bundle there is none. */
declare const keepCode: (() => void) | undefined;

/** Saves what V8 has compiled of the running script. A program calls this once all code that its start needs has run. */
export function saveCodeCache(): void {
  if (typeof keepCode === 'function') keepCode();
}

/**
 * Runs a script of the bundle, which is one function, and imports nothing dynamically.
 * @param use a word for what the script is run for. Each use has a cache of its own, because it calls other functions.
 */
export function runScript(path: string, use = basename(path)): void {
  const source = readFileSync(path, 'latin1');
  const digest = digestPattern.exec(source.slice(0, 100))?.[1];
  const directory = privateDirectory();
  const engine = engineKey();
  const kept = digest && directory && engine && join(directory, `${use}-${digest}-${engine}`);
  const cachedData = kept ? readKept(kept) : undefined;
  const script = new Script(source, { filename: path, ...(cachedData && { cachedData }) });
  const isKept = cachedData !== undefined && script.cachedDataRejected === false;
  const run = script.runInThisContext() as ScriptFunction;
  run(createRequire(path), path, () => {
    if (kept && !isKept) keep(kept, script.createCachedData());
  });
}

/**
 * Returns a key that identifies this build of V8 and its settings: V8's own tag has its version, its flags and the processor's features, but
 * not what Node patched in it. Code of another build crashes the process that takes it. Undefined where the binary can't be found.
 */
function engineKey(): string | undefined {
  const binary = statSync(process.execPath, { throwIfNoEntry: false });
  if (!binary) return undefined;
  return [process.version, process.arch, cachedDataVersionTag(), binary.size, Math.trunc(binary.mtimeMs)].join('-');
}

/**
 * A directory that only this user can enter. Undefined when there is none, or when Node's own compile cache is turned
 * off.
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

/** In a user namespace every user is 0, and would take the name of root's directory. */
function outerUid(uid: number): number {
  const map = '/proc/self/uid_map';
  const [, outer] = (uid === 0 && existsSync(map) && /^ *0 +(\d+)/m.exec(readFileSync(map, 'utf8'))) || [];
  return Number(outer ?? uid);
}

const sumBytes = 4;

/** From Node 20.15 on; before that nothing is kept. */
const { crc32 } = zlib as { readonly crc32?: (data: Uint8Array) => number };

/** Returns the cached code, or undefined when it is missing or damaged. */
function readKept(path: string): Buffer | undefined {
  try {
    const bytes = readFileSync(path);
    const code = bytes.subarray(0, -sumBytes);
    return crc32?.(code) === bytes.readUInt32LE(code.length) ? code : undefined;
  } catch {
    return undefined;
  }
}

/** Writes the whole file or nothing. A failure is harmless, and is ignored. */
function keep(path: string, code: Buffer): void {
  if (!crc32) return;
  const sum = Buffer.alloc(sumBytes);
  sum.writeUInt32LE(crc32(code));
  try {
    writeFileAtomically(path, Buffer.concat([code, sum]));
    removeOldest(dirname(path));
  } catch {
    // The disk is full, or the write is not permitted.
  }
}

/** Each version of Flotilla and of Node adds some 30 files, of 1 to 4 MB. */
const maxFiles = 100;

function removeOldest(directory: string): void {
  const files = readdirSync(directory).map((name) => {
    const path = join(directory, name);
    return { path, writtenMs: statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0 };
  });
  for (const { path } of files.sort((a, b) => b.writtenMs - a.writtenMs).slice(maxFiles)) rmSync(path, { force: true });
}
