/**
 * Lists a layer's content from its tar headers, and works out what must be added to the unpacked layer. In a layer,
 * `.wh.NAME` is a whiteout that deletes NAME from the lower layers, and `.wh..wh..opq` makes its directory opaque.
 * overlayfs expects a character device 0,0 for each whiteout.
 */
import { posix } from 'node:path';
import { text } from 'node:stream/consumers';
import type { Extract, Header } from 'tar-stream';
import { unusable } from './manifest.ts';

/** Owner, mode and mtime of a directory. */
export interface DirectoryMetadata {
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  /** Milliseconds since the epoch. */
  readonly mtimeMs: number;
}

/** Paths have no leading or trailing slash. */
export interface LayerEntries {
  readonly directories: Readonly<Record<string, DirectoryMetadata>>;
  readonly files: readonly string[];
  /** Whiteouts: paths deleted from the lower layers. */
  readonly removed: readonly string[];
  /** Directories that hide all content of the lower layers. */
  readonly opaque: readonly string[];
  /** Total size of the layer's files. */
  readonly bytes: number;
  readonly accounts: Readonly<Record<string, { readonly text: string } | { readonly link: string }>>;
}

const whiteout = '.wh.';
const opaqueMarker = '.wh..wh..opq';
/** Maximum size of a passwd or group file. A larger one is ignored. */
const accountsMaxBytes = 1 << 20;
/** The limit for all such files of a layer together, because they are kept in memory. */
const allAccountsMaxBytes = 16 << 20;

/**
 * @throws OperatingError `IMAGE_PULL_FAILED` for a path that escapes the layer, and for too many passwd or group files
 */
export async function readEntries(archive: Extract): Promise<LayerEntries> {
  const directories: Record<string, DirectoryMetadata> = {};
  const accounts: Record<string, { text: string } | { link: string }> = {};
  let [bytes, accountsBytes] = [0, 0];
  const [files, removed, opaque]: string[][] = [[], [], []];
  for await (const entry of archive) {
    const { header } = entry;
    const path = pathOf(header);
    const [name, parent] = [posix.basename(path), parentOf(path)];
    if (name === opaqueMarker) opaque?.push(parent);
    else if (name.startsWith(whiteout)) {
      // Other names that begin with `.wh..wh.` are private to the programs that build layers.
      if (!name.startsWith(`${whiteout}${whiteout}`)) removed?.push(posix.join(parent, name.slice(whiteout.length)));
    } else if (header.type === 'directory') directories[path] = factsOf(header);
    else files?.push(path);
    bytes += header.size;
    const isAccounts = /^(?:.*\/)?etc\/(?:passwd|group)$/.test(path);
    if (isAccounts && header.type === 'symlink') accounts[path] = { link: header.linkname };
    else if (isAccounts && header.size <= accountsMaxBytes) {
      accountsBytes += header.size;
      if (accountsBytes > allAccountsMaxBytes) throw unusable('a layer has more than 16 MiB of passwd and group files');
      accounts[path] = { text: await text(entry) };
    }
    entry.resume();
  }
  return { directories, files: files ?? [], removed: removed ?? [], opaque: opaque ?? [], bytes, accounts };
}

/** Entries that a layer on disk needs beside its own files. */
export interface LayerAdditions {
  /** Implicit directories, which have no tar entry. They inherit owner, mode and mtime from the lower layers. */
  readonly directories: Readonly<Record<string, DirectoryMetadata>>;
  /** Paths that hide what is below. */
  readonly whiteouts: readonly string[];
}

/** `below`: the layers under this one, the nearest first. */
export function additionsTo(layer: LayerEntries, below: readonly LayerEntries[]): LayerAdditions {
  const own = new Set([...Object.keys(layer.directories), ...layer.files]);
  const undescribed = new Set([...own, ...layer.removed].flatMap(ancestorsOf).filter((path) => !own.has(path)));
  const directories = [...undescribed].flatMap((path) => {
    const facts = below.find((one) => one.directories[path])?.directories[path];
    return facts ? [[path, facts] as const] : [];
  });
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
    directories: Object.fromEntries(directories.filter(([path]) => isNeeded(path))),
    whiteouts: [...new Set([...layer.removed, ...hidden])].filter((path) => !isThere(path) && isNeeded(path)),
  };
}

function pathsOf({ directories, files }: LayerEntries): string[] {
  return [...Object.keys(directories), ...files].filter((path) => path !== '');
}

/** `a/b/c` → `a/b`, `a`. */
export function ancestorsOf(path: string): string[] {
  const ancestors: string[] = [];
  for (let at = parentOf(path); at !== ''; at = parentOf(at)) ancestors.push(at);
  return ancestors;
}

function parentOf(path: string): string {
  const parent = posix.dirname(path);
  return parent === '.' ? '' : parent;
}

function pathOf({ name }: Header): string {
  if (name.split('/').includes('..')) throw unusable(`its path "${name}" escapes the root directory`);
  const path = posix.join('/', name).slice(1).replace(/\/$/, '');
  return path;
}

function factsOf({ mode, uid, gid, mtime }: Header): DirectoryMetadata {
  return { mode, uid, gid, mtimeMs: mtime.getTime() };
}
