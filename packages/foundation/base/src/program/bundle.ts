/**
 * Runs a program from the bundle, which `packages/cli/scripts/link.js` writes. The bundle is one file with all programs'
 * code in chunks, and a process reads only the chunks that it imports. The file stays open, so that a running process
 * keeps its own version when an upgrade replaces the package.
 */
import { openSync, readSync } from 'node:fs';
import { createRequire } from 'node:module';
import { pathToFileURL } from 'node:url';
import { Script } from 'node:vm';
import { type CodeCache, openCodeCache } from './code-cache.ts';

/** The bundle's first line. */
interface Index {
  readonly digest: string;
  /** The number of each program's first chunk. */
  readonly programs: Readonly<Record<string, number>>;
  /** The offset of each chunk, counted from the second line, and the end of the last one. */
  readonly offsets: readonly number[];
}

/** A chunk is a function that returns its exports. */
type Chunk = (
  require: NodeJS.Require,
  url: string,
  loadChunk: (id: number) => unknown,
  keepCode: () => void,
) => unknown;

const indexMaxBytes = 16_384;
/** A program whose chunks are all smaller than this compiles faster than it would open the code cache. */
const smallChunkBytes = 16_384;

/** The last parameter of a chunk. It is not defined when this module runs unbundled. */
declare const keepCode: (() => void) | undefined;

/** Saves the code that V8 has compiled so far. A program calls this once all of its startup code has run. */
export function saveCodeCache(): void {
  if (typeof keepCode === 'function') keepCode();
}

/** @param use names the purpose of this run. Each purpose calls other functions, and so has its own code cache. */
export function runBundled(path: string, { program, use }: { readonly program: string; readonly use: string }): void {
  const fd = openSync(path, 'r');
  const read = (position: number, length: number): string => {
    const bytes = Buffer.allocUnsafe(length);
    return bytes.toString('latin1', 0, readSync(fd, bytes, 0, length, position));
  };
  const [firstLine = ''] = read(0, indexMaxBytes).split('\n', 1);
  const { digest, programs, offsets } = JSON.parse(firstLine) as Index;
  const [require, url] = [createRequire(path), pathToFileURL(path).href];
  const loaded = new Map<number, unknown>();
  let cache: CodeCache | undefined;

  function loadChunk(id: number): unknown {
    if (loaded.has(id)) return loaded.get(id);
    const [start = 0, end = 0] = offsets.slice(id, id + 2);
    const [source, filename] = [read(firstLine.length + 1 + start, end - start), `${path}#${id}`];
    if (source.length >= smallChunkBytes) cache ??= openCodeCache(`${use}-${digest}`);
    const chunk = (
      cache?.compile(source, filename, id) ?? new Script(source, { filename })
    ).runInThisContext() as Chunk;
    const exported = chunk(require, url, loadChunk, () => cache?.save());
    loaded.set(id, exported);
    return exported;
  }

  loadChunk(programs[program] ?? -1);
}
