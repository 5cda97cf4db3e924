/**
 * Translates an image layer into the archive that GNU tar unpacks for overlayfs. Paths are resolved as containerd
 * resolves them: `..` and the layer's own symlinks stay inside the layer. In a layer, `.wh.NAME` is a whiteout that
 * deletes NAME from the lower layers, and `.wh..wh..opq` makes its directory opaque; overlayfs expects a character
 * device 0,0 for each whiteout. Paths are latin1 strings (see `tar.ts`) without a leading or trailing slash.
 *
 * The paths of directories, symlinks and whiteouts are kept in memory, up to a limit. The paths of files are listed on
 * disk, so their number is not limited.
 */
import { posix } from 'node:path';
import { unusableImageError } from '../format/manifest.ts';
import type { PathList } from './path-list.ts';
import { withOwnerRecord } from './recorded-owners.ts';
import {
  type FileMetadata,
  type MapOwner,
  type TarEntry,
  type TarHeader,
  blockBytes,
  formatHeader,
  readFileMetadata,
  newHeader,
  blockPadding,
  tarTypes,
  withOwner,
} from './tar.ts';

/** The paths in an unpacked layer, which are needed to translate the layers above it. */
export interface LayerEntries {
  readonly directories: ReadonlyMap<string, FileMetadata>;
  /** The paths of all entries that are not directories. */
  readonly files: AsyncIterable<string>;
}

/**
 * The directories and symlinks that a later entry of the same layer replaces, which `tar` cannot handle. Maps each such
 * path to the position of the last entry that replaces it.
 */
export type Replacements = ReadonlyMap<string, number>;

export interface TranslationOptions {
  /** The layers below this one, starting with the nearest. */
  readonly below: readonly LayerEntries[];
  /** The list to which the paths of the layer's non-directory entries are added. */
  readonly files: PathList;
  /**
   * Whether device nodes are unpacked. Only real root may create them; for other users they are skipped, as containerd
   * does.
   */
  readonly keepsDevices: boolean;
  /**
   * The paths that a later entry of the same layer replaces, as found by an earlier pass over the layer. The earlier
   * entries at or below these paths are omitted.
   */
  readonly skipped: Replacements;
  /**
   * Maps the owners of the entries in the output archive. It does not affect `directories`. Default: the owners are
   * unchanged.
   */
  readonly mapOwner?: MapOwner | undefined;
  /** Whether files and directories get their owner as an extended attribute (`recorded-owners.ts`). Default: false. */
  readonly recordsOwners?: boolean;
}

/**
 * The result of translating a layer. All fields other than `archive` are complete only once `archive` has been read to
 * its end.
 */
export interface LayerTranslation extends Pick<LayerEntries, 'directories'> {
  /** The translated tar archive. Reading it throws OperatingError `IMAGE_PULL_FAILED` if the layer is invalid. */
  readonly archive: AsyncIterable<Buffer>;
  readonly whiteouts: readonly string[];
  readonly replacements: Replacements;
}

interface Layer extends LayerEntries {
  readonly directories: Map<string, FileMetadata>;
  /** All directories of the layer, including implicit parent directories that have no tar entry. */
  readonly tree: Set<string>;
  /** Whiteouts: paths deleted from the lower layers. */
  readonly removed: string[];
  /** Directories that hide all content of the lower layers. */
  readonly opaque: Set<string>;
}

export const whiteout = '.wh.';
export const opaqueMarker = '.wh..wh..opq';
const newDirectory: FileMetadata = { mode: 0o755, uid: 0, gid: 0, mtime: 0 };
/** The maximum number of symlinks followed while resolving one path, as in Linux. */
export const maxSymlinks = 40;
const pathMaxBytes = 4096;
/**
 * The memory limit for the index of an image's directories, symlinks and whiteouts. It is enough for about 700,000
 * paths.
 */
const indexMaxBytes = 128 << 20;
/**
 * Files nested deeper than this also count against `indexMaxBytes`, the memory limit for an image's index of paths,
 * because the time to process a path grows with the square of its depth.
 */
const freeDepth = 64;

/**
 * Counts a path against the memory limit for indexing an image's directories and symlinks.
 * @throws OperatingError `IMAGE_PULL_FAILED` if the limit is exceeded
 */
type CountPath = (path: string) => void;

function pathCounter(below: readonly LayerEntries[]): CountPath {
  let bytes = 0;
  const count: CountPath = (path) => {
    bytes += (64 + path.length) * Math.ceil(depthOf(path) / 16);
    if (bytes > indexMaxBytes)
      throw unusableImageError('it has too many directories and symlinks, or their paths are too long');
  };
  for (const layer of below) for (const path of layer.directories.keys()) count(path);
  return count;
}

export function translateLayer(
  tar: AsyncIterable<TarEntry>,
  { below, files, keepsDevices, skipped, mapOwner, recordsOwners = false }: TranslationOptions,
): LayerTranslation {
  const layer: Layer = { directories: new Map(), files, tree: new Set(['']), removed: [], opaque: new Set() };
  const whiteouts: string[] = [];
  const symlinks = new Map<string, string>();
  const skippedDevices = new Set<string>();
  const replacements = new Map<string, number>();
  const count = pathCounter(below);
  const format = (header: TarHeader): Buffer => {
    if (!recordsOwners) return formatHeader(mapOwner ? withOwner(header, mapOwner) : header);
    const records = withOwnerRecord(header.records, { ...readFileMetadata(header), type: header.type });
    return formatHeader({ ...header, records });
  };

  const addToTree = (directory: string): void => {
    for (let at = directory; !layer.tree.has(at); at = parentOf(at)) {
      count(at);
      layer.tree.add(at);
    }
  };

  const addWhiteout = (parent: string, name: string): void => {
    if (name === opaqueMarker) layer.opaque.add(parent);
    // Any other name that begins with `.wh..wh.` is private to the programs that build layers, and is ignored.
    else if (!/^\.wh\.(?:\.wh\.|\.{0,2}$)/.test(name))
      layer.removed.push(posix.join(parent, name.slice(whiteout.length)));
  };

  /**
   * Adds an entry to the layer's index. Returns false if the entry must not be unpacked, such as a whiteout or a
   * skipped device.
   */
  const add = (entry: TarEntry): boolean => {
    const { type, path, link } = entry;
    const [name, parent] = [posix.basename(path), parentOf(path)];
    addToTree(parent);
    const isDevice = type === tarTypes.character || type === tarTypes.block;
    const isSkippedDevice = (isDevice && !keepsDevices) || (type === tarTypes.hardLink && skippedDevices.has(link));
    if (name.startsWith(whiteout)) addWhiteout(parent, name);
    else if (isSkippedDevice) skippedDevices.add(path);
    else if (type === tarTypes.directory) {
      addToTree(path);
      layer.directories.set(path, readFileMetadata(entry));
      return true;
    } else if (path !== '') {
      files.add(path);
      return true;
    }
    count(path);
    return false;
  };

  const isSkipped = (path: string, position: number): boolean =>
    skipped.size > 0 && [path, ...ancestorsOf(path)].some((one) => position < (skipped.get(one) ?? 0));

  async function* archive(): AsyncGenerator<Buffer> {
    let position = 0;
    for await (const given of tar) {
      const { type } = given;
      const link = type === tarTypes.hardLink ? resolvePath(given.link, symlinks, count) : given.link;
      const path = resolvePath(given.path, symlinks, count);
      if (type === tarTypes.symlink || depthOf(path) > freeDepth) count(path + link);
      if (symlinks.delete(path) || (type !== tarTypes.directory && layer.tree.has(path)))
        replacements.set(path, position);
      if (type === tarTypes.symlink) symlinks.set(path, link);
      const isUnpacked = !isSkipped(path, position++) && add({ ...given, path, link });
      if (isUnpacked) yield format({ ...given, path: path || '.', link });
      for await (const chunk of given.content) if (isUnpacked) yield chunk;
      if (isUnpacked) yield blockPadding(given.size);
    }
    const additions = await additionsTo(layer, below, count);
    for (const path of additions.whiteouts) {
      whiteouts.push(path);
      yield formatHeader(newHeader(tarTypes.character, path, { ...newDirectory, mode: 0 }));
    }
    for (const [path, metadata] of additions.directories) yield format(newHeader(tarTypes.directory, path, metadata));
    yield Buffer.alloc(2 * blockBytes);
  }

  return { archive: archive(), directories: layer.directories, whiteouts, replacements };
}

/** Resolves a path within a layer, following the layer's symlinks in every component except the last. */
export function resolvePath(path: string, symlinks: ReadonlyMap<string, string>, count: CountPath): string {
  const pending = splitEntryPath(posix.join('/', path)).reverse();
  let resolved = '';
  let followed = 0;
  for (let part = pending.pop(); part !== undefined; part = pending.pop()) {
    const next = part === '..' ? parentOf(resolved) : `${resolved}${resolved && '/'}${part}`;
    const target = pending.length > 0 ? symlinks.get(next) : undefined;
    if (target === undefined) resolved = next;
    else if ((followed += 1) > maxSymlinks || target.length > pathMaxBytes)
      throw unusableImageError(`its path "${path}" has too many symlinks`);
    else {
      count(next + target);
      if (target.startsWith('/')) resolved = '';
      pending.push(...splitEntryPath(target).reverse());
    }
    if (resolved.length > pathMaxBytes) throw unusableImageError('a layer has a path of more than 4096 bytes');
  }
  return resolved;
}

export function splitEntryPath(path: string): string[] {
  return path.split('/').filter((part) => part !== '' && part !== '.');
}

/** The entries that must be added to a layer's own entries when it is unpacked for overlayfs. */
interface LayerAdditions {
  /** Implicit directories, which have no tar entry. They inherit owner, mode and mtime from the lower layers. */
  readonly directories: ReadonlyMap<string, FileMetadata>;
  /** The paths that need an overlayfs whiteout, to hide entries of the lower layers. */
  readonly whiteouts: readonly string[];
}

/**
 * Computes the implicit directories and the overlayfs whiteouts that must be added to a layer. `below` lists the lower
 * layers, starting with the nearest.
 */
async function additionsTo(layer: Layer, below: readonly LayerEntries[], count: CountPath): Promise<LayerAdditions> {
  const { tree, directories } = layer;
  const hidden = await hiddenBy(layer, below, count);
  // A path at which this layer has a file or link needs no whiteout, because that entry already hides everything at and
  // below the path.
  const files = new Set<string>();
  for await (const path of layer.files) if (tree.has(path) || hidden.has(path)) files.add(path);
  const isNeeded = (path: string): boolean => ![path, ...ancestorsOf(path)].some((one) => files.has(one));
  const implicit = [...tree].filter((path) => path !== '' && !directories.has(path) && isNeeded(path));
  const inherited = (path: string): FileMetadata =>
    below.find((one) => one.directories.has(path))?.directories.get(path) ?? newDirectory;
  return {
    directories: new Map(implicit.map((path) => [path, inherited(path)])),
    whiteouts: [...hidden].filter(isNeeded),
  };
}

/**
 * Returns the paths of lower layers that this layer removes, except those at which this layer has its own directory.
 */
async function hiddenBy(
  { tree, removed, opaque }: Layer,
  below: readonly LayerEntries[],
  count: CountPath,
): Promise<ReadonlySet<string>> {
  const hidden = new Set(removed.filter((path) => !tree.has(path)));
  const renewed = new Set([...opaque, ...removed.filter((path) => tree.has(path))]);
  /**
   * Hides a lower layer's path if it lies below a directory that this layer has made opaque or recreated. Going down
   * from that directory, the first path component that is not a directory of this layer is marked as hidden.
   */
  const hide = (path: string): void => {
    const parts = [path, ...ancestorsOf(path), ''];
    const top = parts.findLastIndex((part, index) => index > 0 && renewed.has(part));
    const part = parts.slice(0, Math.max(0, top)).findLast((one) => !tree.has(one));
    if (part === undefined || hidden.has(part)) return;
    count(part);
    hidden.add(part);
  };
  for (const { directories, files } of renewed.size > 0 ? below : []) {
    for (const path of directories.keys()) hide(path);
    for await (const path of files) hide(path);
  }
  return hidden;
}

function depthOf(path: string): number {
  return path.split('/').length;
}

/** Returns the ancestors of a path, nearest first: `a/b/c` gives `a/b` and `a`. */
function ancestorsOf(path: string): string[] {
  const ancestors: string[] = [];
  for (let at = parentOf(path); at !== ''; at = parentOf(at)) ancestors.push(at);
  return ancestors;
}

function parentOf(path: string): string {
  const parent = posix.dirname(path);
  return parent === '.' ? '' : parent;
}
