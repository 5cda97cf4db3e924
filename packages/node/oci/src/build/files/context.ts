/** Represents the build context as a file tree. Each directory is read lazily, when an instruction first needs it. */
import { createHash } from 'node:crypto';
import {
  closeSync,
  constants,
  existsSync,
  fstatSync,
  lstatSync,
  openSync,
  readSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  statSync,
} from 'node:fs';
import { posix, resolve } from 'node:path';
import { readTextFile } from '@flotilla/base/text-file';
import { isBelow } from '@flotilla/linux';
import { tarTypes } from '../../layers/tar.ts';
import { failureAt } from '../dockerfile/parser.ts';
import { instructionError } from '../dockerfile/words.ts';
import { readCapabilityRecords } from './capabilities.ts';
import type { IgnoreRules } from './patterns.ts';
import { type Content, type FileNode, fromLatin1, newDirectory, toLatin1 } from './tree.ts';

const chunkBytes = 1 << 20;

/**
 * Opens a build context directory as a file tree, without the ignored files. All files in the tree are owned by root.
 * Sockets, devices and FIFOs are left out, and so are all extended attributes except the capabilities of programs.
 */
export function openContext(directory: string, rules: IgnoreRules): FileNode {
  const root = toLatin1(realpathSync(directory));
  const onHost = (path: string): Buffer => Buffer.from(posix.join(root, path), 'latin1');

  const childrenOf = (parent: string): (() => Map<string, FileNode>) =>
    memoize(() => {
      const children = new Map<string, FileNode>();
      for (const name of readdirSync(onHost(parent), 'latin1')) {
        const path = posix.join(parent, name);
        const isIgnored = rules.ignores(path);
        const node = isIgnored && !rules.mayKeepBelow(path) ? undefined : nodeOf(path);
        if (node && (!isIgnored || node.children?.().size)) children.set(name, node);
      }
      const programs = [...children].filter(([, { content, mode }]) => content && mode & 0o111);
      const found = readCapabilityRecords(programs.map(([name]) => onHost(posix.join(parent, name))));
      for (const [index, [name, node]] of programs.entries())
        if (found[index]) children.set(name, { ...node, records: found[index] });
      return children;
    });

  const nodeOf = (path: string): FileNode | undefined => {
    const stats = lstatSync(onHost(path), { throwIfNoEntry: false });
    if (!stats) return undefined;
    const metadata = { mode: stats.mode & 0o7777, uid: 0, gid: 0, mtime: Math.floor(stats.mtimeMs / 1000) };
    if (stats.isDirectory()) return { ...metadata, type: tarTypes.directory, children: childrenOf(path) };
    if (stats.isSymbolicLink())
      return { ...metadata, type: tarTypes.symlink, link: readlinkSync(onHost(path), 'latin1') };
    return stats.isFile()
      ? { ...metadata, type: tarTypes.file, content: fileContent(onHost(path), stats.size) }
      : undefined;
  };

  return { ...newDirectory(), children: childrenOf('') };
}

/** Returns false if opening `path` has led elsewhere, because a parent directory was replaced by a symlink. */
function isOpenedAt(file: number, path: Buffer): boolean {
  if (process.platform === 'linux') return readlinkSync(`/proc/self/fd/${file}`, 'buffer').equals(path);
  // Without /proc, only a second look at the path can tell. It misses a symlink that keeps coming and going.
  return realpathSync(path, 'buffer').equals(path) && lstatSync(path).ino === fstatSync(file).ino;
}

/**
 * Returns the content of a file on the host. Reading it throws if the bytes differ from an earlier read, because the
 * cache would otherwise store a layer under the key of different content.
 * @param path the file's path, which must not contain symlinks
 */
export function fileContent(path: Buffer, size: number): Content {
  let known: string | undefined;
  const changed = (): Error => instructionError(`${fromLatin1(path.toString('latin1'))} has changed during the build`);
  function* source(): Generator<Buffer> {
    const file = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
    try {
      if (!isOpenedAt(file, path)) throw changed();
      const hash = createHash('sha256');
      for (let left = size; left > 0; left -= chunkBytes) {
        const chunk = Buffer.allocUnsafe(Math.min(left, chunkBytes));
        if (readSync(file, chunk) < chunk.length) throw changed();
        hash.update(chunk);
        yield chunk;
      }
      const digest = `sha256:${hash.digest('hex')}`;
      if (digest !== (known ??= digest)) throw changed();
    } finally {
      closeSync(file);
    }
  }
  const digest = (): string => {
    if (known === undefined) for (const _ of source());
    return known ?? '';
  };
  return { size, source, digest };
}

/**
 * Reads a Dockerfile or an ignore file. Returns undefined if it does not exist.
 * @throws OperatingError `BUILD_FAILED` if the file is in the build context but is not a regular file, or is a symlink
 *   to outside the context
 */
export function readBuildFile(path: string, context: string): string | undefined {
  if (!existsSync(path)) return undefined;
  if (isBelow(resolve(path), resolve(context))) {
    if (!isBelow(realpathSync(path), realpathSync(context)))
      throw failureAt(path, 'a symlink leads out of the build context; name the file itself with --file');
    if (!statSync(path).isFile()) throw failureAt(path, 'it is not a regular file');
  }
  return readTextFile(path);
}

export function memoize<T>(compute: () => T): () => T {
  let result: { readonly value: T } | undefined;
  return () => (result ??= { value: compute() }).value;
}
