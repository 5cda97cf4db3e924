/**
 * Translates a layer into the archive that GNU tar unpacks for overlayfs. Paths are resolved as containerd resolves
 * them: `..` and the layer's own symlinks stay inside the layer. In a layer, `.wh.NAME` is a whiteout that deletes NAME
 * from the lower layers, and `.wh..wh..opq` makes its directory opaque; overlayfs expects a character device 0,0 for
 * each whiteout. Paths are latin1 strings (`tar.ts`) without a leading or trailing slash.
 */
import { posix } from 'node:path';
import { unusable } from '../format/manifest.ts';
import {
  type FileMetadata,
  type TarEntry,
  blockBytes,
  formatHeader,
  metadataOf,
  newHeader,
  padding,
  tarTypes,
} from './tar.ts';

/** The index of a layer, which the layers above it need. */
export interface LayerEntries {
  readonly directories: Map<string, FileMetadata>;
  readonly files: string[];
  /** Whiteouts: paths deleted from the lower layers. */
  readonly removed: string[];
  /** Directories that hide all content of the lower layers. */
  readonly opaque: string[];
}

export interface TranslationOptions {
  /** The layers under this one, the nearest first. */
  readonly below: readonly LayerEntries[];
  /** Only the machine's root may create devices. Others leave them out, as containerd does. */
  readonly keepsDevices: boolean;
  /** Entries to leave out, by their position in the layer. */
  readonly skipped: ReadonlySet<number>;
}

export interface LayerTranslation {
  /** Throws OperatingError `IMAGE_PULL_FAILED`. */
  readonly archive: AsyncIterable<Buffer>;
  /** Complete when the archive has ended, as is `whiteouts`. */
  readonly entries: LayerEntries;
  readonly whiteouts: readonly string[];
  /** Positions of the directories, with their content, and symlinks that later entries replace. `tar` fails at those. */
  replaced(): ReadonlySet<number>;
}

const whiteout = '.wh.';
const opaqueMarker = '.wh..wh..opq';
const newDirectory: FileMetadata = { mode: 0o755, uid: 0, gid: 0, mtime: 0 };
/** As in Linux. */
export const maxSymlinks = 40;
const pathMaxBytes = 4096;
/** The index of an image's layers is in the kubelet's memory. This is enough for about 700,000 files. */
const indexMaxBytes = 128 << 20;

/** Counts a path against the limit of the index. @throws OperatingError `IMAGE_PULL_FAILED` */
type CountPath = (path: string) => void;

function pathCounter(below: readonly LayerEntries[]): CountPath {
  let bytes = 0;
  const count: CountPath = (path) => {
    // The time for a path's ancestors grows with its depth.
    bytes += (64 + path.length) * Math.ceil(path.split('/').length / 16);
    if (bytes > indexMaxBytes) throw unusable('it has too many files, or their paths are too long');
  };
  for (const layer of below) for (const path of [...pathsOf(layer), ...layer.removed, ...layer.opaque]) count(path);
  return count;
}

export function translateLayer(
  tar: AsyncIterable<TarEntry>,
  { below, keepsDevices, skipped }: TranslationOptions,
): LayerTranslation {
  const entries: LayerEntries = { directories: new Map(), files: [], removed: [], opaque: [] };
  const whiteouts: string[] = [];
  const symlinks = new Map<string, string>();
  const skippedDevices = new Set<string>();
  const listing: Listed[] = [];
  const count = pathCounter(below);
  const parents = new Set(['']);

  /** An entry implies its parent directories, which take memory too. */
  const countEntry = ({ path, link }: TarEntry): void => {
    count(path + link);
    for (let at = parentOf(path); !parents.has(at); at = parentOf(at)) {
      count(at);
      parents.add(at);
    }
  };

  /** Adds an entry to the index. Returns false if it is not unpacked. */
  const add = (entry: TarEntry): boolean => {
    const { type, path, link } = entry;
    const [name, parent] = [posix.basename(path), parentOf(path)];
    if (name.startsWith(whiteout)) {
      if (name === opaqueMarker) entries.opaque.push(parent);
      // Other names that begin with `.wh..wh.` are private to the programs that build layers.
      else if (!/^\.wh\.(?:\.wh\.|\.{0,2}$)/.test(name))
        entries.removed.push(posix.join(parent, name.slice(whiteout.length)));
      return false;
    }
    const isDevice = type === tarTypes.character || type === tarTypes.block;
    if ((isDevice && !keepsDevices) || (type === tarTypes.hardLink && skippedDevices.has(link))) {
      skippedDevices.add(path);
      return false;
    }
    if (type === tarTypes.directory) entries.directories.set(path, metadataOf(entry));
    else if (path !== '') entries.files.push(path);
    return type === tarTypes.directory || path !== '';
  };

  async function* archive(): AsyncGenerator<Buffer> {
    for await (const given of tar) {
      const link = given.type === tarTypes.hardLink ? resolvePath(given.link, symlinks, count) : given.link;
      const entry = { ...given, path: resolvePath(given.path, symlinks, count), link };
      countEntry(entry);
      const isUnpacked = !skipped.has(listing.length) && add(entry);
      listing.push({ type: entry.type, path: entry.path });
      if (entry.type === tarTypes.symlink) symlinks.set(entry.path, link);
      else symlinks.delete(entry.path);
      if (isUnpacked) yield formatHeader({ ...entry, path: entry.path || '.' });
      for await (const chunk of entry.content) if (isUnpacked) yield chunk;
      if (isUnpacked) yield padding(entry.size);
    }
    const additions = additionsTo(entries, below);
    for (const path of additions.whiteouts) {
      whiteouts.push(path);
      yield formatHeader(newHeader(tarTypes.character, path, { ...newDirectory, mode: 0 }));
    }
    for (const [path, metadata] of additions.directories)
      yield formatHeader(newHeader(tarTypes.directory, path, metadata));
    yield Buffer.alloc(2 * blockBytes);
  }

  return { archive: archive(), entries, whiteouts, replaced: () => replacedIn(listing) };
}

type Listed = Pick<TarEntry, 'type' | 'path'>;

function replacedIn(listing: readonly Listed[]): ReadonlySet<number> {
  const replaced = new Set<number>();
  /** The paths of later entries, and those of them that are not directories. */
  const [later, laterFiles] = [new Set<string>(), new Set<string>()];
  for (const [position, { type, path }] of [...listing.entries()].reverse()) {
    const isDirectory = type === tarTypes.directory;
    const directories = isDirectory ? [path, ...ancestorsOf(path)] : ancestorsOf(path);
    if (directories.some((one) => laterFiles.has(one)) || (type === tarTypes.symlink && later.has(path))) {
      replaced.add(position);
    }
    later.add(path);
    if (!isDirectory) laterFiles.add(path);
  }
  return replaced;
}

/** Follows the symlinks in all but the last part of a path. */
function resolvePath(path: string, symlinks: ReadonlyMap<string, string>, count: CountPath): string {
  const pending = partsOf(posix.join('/', path)).reverse();
  let resolved = '';
  let followed = 0;
  for (let part = pending.pop(); part !== undefined; part = pending.pop()) {
    const next = part === '..' ? parentOf(resolved) : `${resolved}${resolved && '/'}${part}`;
    const target = pending.length > 0 ? symlinks.get(next) : undefined;
    if (target === undefined) resolved = next;
    else if ((followed += 1) > maxSymlinks || target.length > pathMaxBytes)
      throw unusable(`its path "${path}" has too many symlinks`);
    else {
      count(next + target);
      if (target.startsWith('/')) resolved = '';
      pending.push(...partsOf(target).reverse());
    }
    if (resolved.length > pathMaxBytes) throw unusable('a layer has a path of more than 4096 bytes');
  }
  return resolved;
}

export function partsOf(path: string): string[] {
  return path.split('/').filter((part) => part !== '' && part !== '.');
}

/** Entries that a layer on disk needs beside its own files. */
interface LayerAdditions {
  /** Implicit directories, which have no tar entry. They inherit owner, mode and mtime from the lower layers. */
  readonly directories: ReadonlyMap<string, FileMetadata>;
  /** Paths that hide what is below. */
  readonly whiteouts: readonly string[];
}

/** `below`: the layers under this one, the nearest first. */
function additionsTo(layer: LayerEntries, below: readonly LayerEntries[]): LayerAdditions {
  const own = new Set([...layer.directories.keys(), ...layer.files]);
  const undescribed = new Set([...own, ...layer.removed].flatMap(ancestorsOf).filter((path) => !own.has(path)));
  const directories = [...undescribed].map(
    (path) => [path, below.find((one) => one.directories.has(path))?.directories.get(path) ?? newDirectory] as const,
  );
  const isThere = (path: string): boolean => own.has(path) || undescribed.has(path);
  const renewed = new Set([...layer.opaque, ...layer.removed.filter(isThere)]);
  /** The uppermost part of an old path that this layer lacks, if that lies in a directory which is new. */
  const hiddenPart = (path: string): readonly string[] => {
    const parts = [path, ...ancestorsOf(path), ''];
    const top = parts.findLastIndex((part, index) => index > 0 && renewed.has(part));
    return parts
      .slice(0, Math.max(0, top))
      .filter((part) => !isThere(part))
      .slice(-1);
  };
  const hidden = renewed.size === 0 ? [] : below.flatMap(pathsOf).flatMap(hiddenPart);
  // A file or a link hides all that was below its name.
  const files = new Set(layer.files);
  const isNeeded = (path: string): boolean => !ancestorsOf(path).some((ancestor) => files.has(ancestor));
  return {
    directories: new Map(directories.filter(([path]) => isNeeded(path))),
    whiteouts: [...new Set([...layer.removed, ...hidden])].filter((path) => !isThere(path) && isNeeded(path)),
  };
}

function pathsOf({ directories, files }: LayerEntries): string[] {
  return [...directories.keys(), ...files].filter((path) => path !== '');
}

/** `a/b/c` → `a/b`, `a`. */
function ancestorsOf(path: string): string[] {
  const ancestors: string[] = [];
  for (let at = parentOf(path); at !== ''; at = parentOf(at)) ancestors.push(at);
  return ancestors;
}

function parentOf(path: string): string {
  const parent = posix.dirname(path);
  return parent === '.' ? '' : parent;
}
