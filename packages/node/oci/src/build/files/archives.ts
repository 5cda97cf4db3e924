/**
 * Converts between tar archives and in-memory file trees. Files are copied from one archive to another without being
 * unpacked to disk, so their owners are preserved no matter which user runs the build.
 */
import { createHash } from 'node:crypto';
import { posix } from 'node:path';
import { opaqueMarker, resolvePath, whiteout } from '../../layers/entries.ts';
import { readArchive } from '../../layers/streams.ts';
import {
  type TarEntry,
  blockBytes,
  formatHeader,
  readFileMetadata,
  newHeader,
  blockPadding,
  readTar,
  tarTypes,
} from '../../layers/tar.ts';
import { instructionError } from '../dockerfile/words.ts';
import { type Content, type FileNode, type TreeEntry, fromLatin1, newDirectory, nodeAt, putInTree } from './tree.ts';

/** The metadata of one entry of a tar archive, in a form that can be stored as JSON. */
export interface ListedEntry extends Omit<FileNode, 'content' | 'children'> {
  readonly path: string;
  readonly size: number;
  readonly digest?: string;
}

/** The start and end offsets of the `devmajor` and `devminor` fields in a tar header. */
export const deviceField = [329, 345] as const;

export async function* entriesOf(archive: string): AsyncGenerator<TarEntry> {
  const chunks = readArchive(archive)[Symbol.asyncIterator]();
  try {
    yield* readTar(chunks);
  } finally {
    await chunks.return?.();
  }
}

/**
 * Yields the metadata and content digest of each entry of a tar archive. Paths are resolved through symlinks in the
 * same way as when a layer is unpacked.
 */
export async function* listArchive(archive: string): AsyncGenerator<ListedEntry> {
  const symlinks = new Map<string, string>();
  const inside = (path: string): string => resolvePath(path, symlinks, () => undefined);
  for await (const entry of entriesOf(archive)) {
    const { type, size } = entry;
    const path = inside(entry.path);
    if (type === tarTypes.symlink) symlinks.set(path, entry.link);
    else symlinks.delete(path);
    const hash = createHash('sha256');
    for await (const chunk of entry.content) hash.update(chunk);
    const records = [...entry.records].filter(([key]) => /^(?:SCHILY\.xattr|GNU\.sparse)\./.test(key));
    yield {
      path,
      type,
      size,
      ...readFileMetadata(entry),
      ...(records.length > 0 && { records }),
      ...(type === tarTypes.symlink && { link: entry.link }),
      ...(type === tarTypes.hardLink && { link: inside(entry.link) }),
      ...(/[34]/.test(type) && { device: entry.block.toString('latin1', ...deviceField) }),
      ...(/[07]/.test(type) && { digest: `sha256:${hash.digest('hex')}` }),
    };
  }
}

export interface Listing {
  readonly archive: string;
  readonly entries: readonly ListedEntry[];
}

/** Adds the entries of a layer or another archive to a file tree, and applies its whiteouts. */
export function applyListing(root: FileNode, { archive, entries }: Listing): void {
  const isWhiteout = ({ path }: ListedEntry): boolean => posix.basename(path).startsWith(whiteout);
  for (const { path } of entries.filter(isWhiteout)) {
    const [siblings, name] = [nodeAt(root, posix.dirname(path))?.children?.(), posix.basename(path)];
    if (name === opaqueMarker) siblings?.clear();
    else siblings?.delete(name.slice(whiteout.length));
  }
  for (const [position, entry] of entries.entries()) {
    const { path, size, digest, ...node } = entry;
    if (isWhiteout(entry)) continue;
    if (node.type === tarTypes.hardLink) {
      const target = nodeAt(root, node.link ?? '');
      if (!target || target.children)
        throw instructionError(`the hard link ${fromLatin1(path)} has no target in its archive`);
      putInTree(root, path, target);
    } else if (digest !== undefined) {
      putInTree(root, path, { ...node, content: { size, digest: () => digest, source: { archive, position } } });
    } else putInTree(root, path, node.type === tarTypes.directory ? newDirectory(node) : node);
  }
}

/**
 * Yields a tar archive of the given tree nodes. Each source archive that holds file content is read only once.
 * @param entries the paths and nodes to write, with parents before their children
 */
export async function* writeEntries(entries: Iterable<TreeEntry>): AsyncGenerator<Buffer> {
  const written = new Map<Content, string>();
  async function* write(
    [path, node]: TreeEntry,
    bytes: Iterable<Buffer> | AsyncIterable<Buffer>,
  ): AsyncGenerator<Buffer> {
    const { content } = node;
    const first = content && written.get(content);
    if (first !== undefined) yield headerOf(path, { ...node, type: tarTypes.hardLink, link: first }, 0);
    else yield headerOf(path, node, content?.size ?? 0);
    if (!content || first !== undefined) return;
    written.set(content, path);
    yield* bytes;
    yield blockPadding(content.size);
  }
  /**
   * The entries whose content comes from another archive, grouped by that archive and then by the content's position in
   * it.
   */
  const members = new Map<string, Map<number, TreeEntry[]>>();
  for (const entry of entries) {
    const source = entry[1].content?.source;
    if (typeof source !== 'object') {
      yield* write(entry, source?.() ?? []);
      continue;
    }
    const wanted = members.get(source.archive) ?? new Map<number, TreeEntry[]>();
    members.set(source.archive, wanted.set(source.position, [...(wanted.get(source.position) ?? []), entry]));
  }
  for (const [archive, wanted] of members) {
    let position = 0;
    for await (const { content } of entriesOf(archive)) {
      for (const entry of wanted.get(position) ?? []) yield* write(entry, content);
      if (wanted.delete(position++) && wanted.size === 0) break;
      for await (const _ of content);
    }
    if (wanted.size > 0) throw instructionError(`${archive} is damaged`);
  }
  yield Buffer.alloc(2 * blockBytes);
}

function headerOf(path: string, node: FileNode, size: number): Buffer {
  const { type, mode, uid, gid, mtime, link = '', records = [], device = '' } = node;
  const header = newHeader(type, path, { mode, uid, gid, mtime });
  header.block.write(device, deviceField[0], 'latin1');
  return formatHeader({ ...header, link, size, records: new Map([...header.records, ...records]) });
}

/** Yields the bytes of a file in a tree. */
export async function* readContent({ source }: Content): AsyncGenerator<Buffer> {
  if (typeof source === 'function') {
    yield* source();
    return;
  }
  let position = 0;
  for await (const { content } of entriesOf(source.archive)) {
    const isWanted = position++ === source.position;
    for await (const chunk of content) if (isWanted) yield chunk;
    if (isWanted) return;
  }
}
