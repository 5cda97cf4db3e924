/**
 * A file system as a tree in memory: the build context, a stage, or an archive. Every path of a Dockerfile is resolved in
 * such a tree and never by the kernel, so neither `..` nor a symlink can lead out of it.
 *
 * Names and paths are latin1 strings, as in `layers/tar.ts`. Resolved paths have no leading or trailing slash.
 */
import { posix } from 'node:path';
import { maxSymlinks, splitEntryPath, whiteout } from '../../layers/entries.ts';
import { type FileMetadata, tarTypes } from '../../layers/tar.ts';
import { instructionError } from '../dockerfile/words.ts';

export interface FileNode extends FileMetadata {
  /** One of `tarTypes`, but never a hard link: such files share their `content`. */
  readonly type: string;
  /** The target of a symlink. */
  readonly link?: string | undefined;
  /** PAX records, for extended attributes. */
  readonly records?: readonly (readonly [string, string])[] | undefined;
  /** The numbers of a device, as in a tar header. */
  readonly device?: string | undefined;
  /** Only files have it. */
  readonly content?: Content | undefined;
  /** Only directories have them. */
  readonly children?: (() => Map<string, FileNode>) | undefined;
}

export interface Content {
  readonly size: number;
  digest(): string;
  /** The entry of a tar file, or a function that reads the bytes. */
  readonly source: { readonly archive: string; readonly position: number } | (() => Iterable<Buffer>);
}

export const toLatin1 = (text: string): string => Buffer.from(text).toString('latin1');
export const fromLatin1 = (name: string): string => Buffer.from(name, 'latin1').toString();

export function newDirectory(metadata: Partial<FileMetadata> = {}): FileNode {
  const children = new Map<string, FileNode>();
  return { mode: 0o755, uid: 0, gid: 0, mtime: 0, ...metadata, type: tarTypes.directory, children: () => children };
}

/** @throws OperatingError `INSTRUCTION_FAILED` for a name that would delete other files when its layer is unpacked */
export function checkName(path: string): void {
  if (posix.basename(path).startsWith(whiteout))
    throw instructionError(`/${fromLatin1(path)}: in an image, a name cannot begin with ${whiteout}`);
}

export interface Resolved {
  readonly path: string;
  /** Undefined if nothing is there. */
  readonly node: FileNode | undefined;
}

/** Follows all symlinks as if `root` were `/`. @throws OperatingError `INSTRUCTION_FAILED` */
export function resolveInTree(root: FileNode, path: string): Resolved {
  const pending = splitEntryPath(path).reverse();
  const trail: { readonly name: string; readonly node: FileNode | undefined }[] = [];
  const current = (): FileNode | undefined => (trail.length === 0 ? root : trail.at(-1)?.node);
  let followed = 0;
  for (let name = pending.pop(); name !== undefined; name = pending.pop()) {
    const node = current()?.children?.().get(name);
    if (name === '..') trail.pop();
    else if (node?.link === undefined) trail.push({ name, node });
    else if ((followed += 1) > maxSymlinks)
      throw instructionError(`too many levels of symbolic links in ${fromLatin1(path)}`);
    else {
      if (node.link.startsWith('/')) trail.length = 0;
      pending.push(...splitEntryPath(node.link).reverse());
    }
  }
  return { path: trail.map(({ name }) => name).join('/'), node: current() };
}

/** Follows no symlink. */
export function nodeAt(root: FileNode, path: string): FileNode | undefined {
  return splitEntryPath(path).reduce<FileNode | undefined>((node, name) => node?.children?.().get(name), root);
}

/** Puts a node at a path, in place of whatever is in its way. A directory gets no children but those of the one that it replaces. */
export function putInTree(root: FileNode, path: string, node: FileNode): void {
  const parts = splitEntryPath(path);
  let siblings = root.children?.();
  for (const [index, name] of parts.entries()) {
    const old = siblings?.get(name);
    const children = old?.children ?? newDirectory().children;
    if (index === parts.length - 1) siblings?.set(name, node.children ? { ...node, children } : node);
    else if (!old?.children) siblings?.set(name, { ...newDirectory(), children });
    siblings = children?.();
  }
}

/** Everything below a directory, sorted, parents first. @param skips leaves out an entry and all below it */
export function* walkTree(
  directory: FileNode,
  skips: (path: string) => boolean = () => false,
  prefix = '',
): Generator<readonly [path: string, node: FileNode]> {
  for (const [name, node] of [...(directory.children?.() ?? [])].sort(([a], [b]) => (a < b ? -1 : 1))) {
    const path = posix.join(prefix, name);
    if (skips(path)) continue;
    yield [path, node];
    yield* walkTree(node, skips, path);
  }
}

/** A file's part of a cache key. As in Docker, its mtime does not count. */
export function fileCacheIdentity({ type, mode, uid, gid, link, records, device, content }: FileNode): unknown {
  return [type, mode, uid, gid, link, records, device, content?.digest()];
}
