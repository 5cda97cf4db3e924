/**
 * The image store: a machine's images, in a directory that all nodes on the machine share.
 *
 *     blobs/sha256/<digest>       manifests, configs and compressed layers, as registries serve them
 *     names/<hash>.json           one record for each image name, which points to a manifest
 *     layers/<users>/<chain>/     unpacked layers, which containers mount through overlayfs
 *     holds/<id>.json             holds: the blobs and layers that a container or a pull needs, named or not
 *
 * Blobs, layers and names are synced before they are renamed into place, and names are written last, so a power loss
 * never leaves a partial image.
 *
 * There is no lock. A process that needs a file first writes a hold, and then checks that the file exists. The garbage
 * collector first moves a file aside, and then checks for a new hold. So in any interleaving, at least one of them sees
 * the other's action.
 */
import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, readdirSync, renameSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { OperatingError, isRecord, tolerate } from '@flotilla/base';
import { type ProcessIdentity, isRunning, readJson, removeTree, writeJson } from '@flotilla/linux';
import { commitBlob, verifiedSizeOf } from './blobs.ts';
import { isLivingDraft, writeDurably } from './drafts.ts';
import { chainIds, parseImageConfig, type ImageConfig } from '../format/image-config.ts';
import { sha256Digest, parseManifest, unusableImageError, type Descriptor, type Manifest } from '../format/manifest.ts';

/** The record of one name of an image. */
export interface ImageRecord {
  /** The canonical reference, e.g. `docker.io/library/nginx:1.29`. */
  readonly name: string;
  /** The digest of the image's config. It identifies the image under all its names. */
  readonly id: string;
  /** The digest of the image's manifest. */
  readonly manifest: string;
  /**
   * The digest of the multi-platform index that the name refers to, if any. The index itself is stored only if the
   * image was pushed here.
   */
  readonly index?: string | undefined;
  /** The total size of the compressed layers and the config, in bytes. */
  readonly size: number;
  /** When the record was created, in milliseconds since the epoch. */
  readonly createdAtMs: number;
  /** Whether the name was pulled from a registry. Default: false. */
  readonly isPulled?: boolean | undefined;
}

/** The content of `summary.json`, which is stored next to an unpacked layer's files. */
export interface LayerSummary {
  /** Total size of the layer's files. */
  readonly bytes: number;
  /**
   * Whether the layer can be mounted with overlayfs. False if the file system did not allow its whiteouts to be
   * created.
   */
  readonly canOverlay: boolean;
  /** The count and total size of the files right after unpacking, used to detect damage. */
  readonly fingerprint: string;
}

export const layerSummary = 'summary.json';

export interface StoredImage {
  readonly id: string;
  readonly manifest: Manifest;
  readonly config: ImageConfig;
  /** The chain IDs under which the image's layers are unpacked, starting with the lowest layer. */
  readonly chains: readonly string[];
}

/**
 * The owner of a hold, which protects blobs and layers from garbage collection. A process's hold lasts while the
 * process runs, and a container's hold while its directory exists.
 */
export type Holder = { readonly process: ProcessIdentity } | { readonly directory: string };

export interface Hold {
  readonly holder: Holder;
  /** The ID of the image, if the holder is a container. */
  readonly image?: string;
  /** Present if the image stays available by its ID after it has lost its names. */
  readonly kept?: ImageRecord;
  readonly blobs: readonly string[];
  readonly layers: readonly string[];
}

export interface ImageStore {
  readonly directory: string;
  list(): readonly ImageRecord[];
  /**
   * Records a name for an image; an image may have any number of names. If this moves the name from another image, and
   * the store's unused data exceeds its limit, garbage collection runs.
   */
  name(record: ImageRecord): Promise<void>;
  forget(name: string): void;
  /** Reads an image's manifest and config. Returns undefined if either is missing or damaged. */
  read(manifestDigest: string): StoredImage | undefined;
  blobPath(digest: string): string;
  /** Returns true if the store has a file of the blob's size. It does not look at the content. */
  hasBlob(blob: Pick<Descriptor, 'digest' | 'size'>): boolean;
  /** Returns the size of a blob, or undefined if it is missing or its content does not match its digest. */
  verifiedSizeOf(digest: string): Promise<number | undefined>;
  /** Moves a file into the store under the digest that was computed while it was written. It replaces an earlier copy. */
  addBlob(file: { readonly path: string; readonly digest: string }): Promise<void>;
  /** Stores a document under its digest, and returns the digest. */
  writeBlob(bytes: Uint8Array): Promise<string>;
  layerPath(users: string, chain: string): string;
  /** Adds a hold, which protects blobs and layers from garbage collection. Returns a function that releases it. */
  hold(hold: Hold): () => void;
  /** Holds a whole image while `directory` exists, also across a power loss. A directory keeps one image. */
  keep(record: ImageRecord, image: StoredImage, directory: string): Promise<void>;
  /** Returns the record with which an image was kept. Its name may belong to another image by now. */
  findKept(id: string): ImageRecord | undefined;
  /** Returns the IDs of the images that existing containers use. */
  heldImages(): ReadonlySet<string>;
  /** Returns the total size of all blobs and unpacked layers, in bytes. */
  usedBytes(): number;
  /** Garbage-collects everything that no named image and no hold needs. */
  sweep(): Promise<void>;
}

/**
 * How many bytes of replaced images may stay in the store before garbage collection runs. Until then they serve as a
 * cache for builds.
 */
const maxGarbageBytes = 2e9;

export function openImageStore(directory: string): ImageStore {
  const blobs = join(directory, 'blobs/sha256');
  const names = join(directory, 'names');
  const layers = join(directory, 'layers');
  const holds = join(directory, 'holds');
  for (const path of [blobs, names, layers, holds]) mkdirSync(path, { recursive: true, mode: 0o700 });
  const blobPath = (digest: string): string => join(blobs, hexOf(digest));
  const namePath = (name: string): string => join(names, `${hexOf(sha256Digest(Buffer.from(name)))}.json`);

  const list = (): readonly ImageRecord[] =>
    readdirSync(names).flatMap((file) =>
      file.endsWith('.json') ? (readJson(join(names, file), isImageRecord) ?? []) : [],
    );

  const readHolds = (): readonly Hold[] =>
    readdirSync(holds).flatMap((file) => {
      const hold = file.endsWith('.json') ? readJson(join(holds, file), isHold) : undefined;
      if (!hold || isAlive(hold.holder)) return hold ?? [];
      rmSync(join(holds, file), { force: true });
      return [];
    });

  /**
   * Reads a manifest or config and verifies its digest. A damaged document is removed, so that the next pull downloads
   * it again.
   */
  const readDocument = (digest: string): Buffer | undefined => {
    const bytes = readIfThere(blobPath(digest));
    if (!bytes || sha256Digest(bytes) === digest) return bytes;
    rmSync(blobPath(digest), { force: true });
    return undefined;
  };

  const read = (manifestDigest: string): StoredImage | undefined => {
    const bytes = readDocument(manifestDigest);
    const manifest = bytes && parseManifest(bytes);
    if (!manifest || !('config' in manifest)) return undefined;
    const configBytes = readDocument(manifest.config.digest);
    if (!configBytes) return undefined;
    return storedImage(manifest, parseImageConfig(configBytes));
  };

  const { sweep, usedBytes, garbageBytes } = createCollector(directory, { list, read, readHolds });

  return {
    directory,
    list,
    async name(record) {
      const before = readJson(namePath(record.name), isImageRecord);
      await writeDurably(namePath(record.name), JSON.stringify(record));
      if (before && before.manifest !== record.manifest && garbageBytes() > maxGarbageBytes) await sweep();
    },
    forget: (name) => rmSync(namePath(name), { force: true }),
    read,
    blobPath,
    hasBlob: ({ digest, size }) => statSync(blobPath(digest), { throwIfNoEntry: false })?.size === size,
    verifiedSizeOf: (digest) => verifiedSizeOf(blobPath(digest), digest),
    addBlob: ({ path, digest }) => commitBlob(path, blobPath(digest)),
    async writeBlob(bytes) {
      const digest = sha256Digest(bytes);
      await writeDurably(blobPath(digest), bytes);
      return digest;
    },
    layerPath: (users, chain) => join(layers, users, hexOf(chain)),
    hold(hold) {
      const path = join(holds, `${randomBytes(8).toString('hex')}.json`);
      writeJson(path, hold);
      return () => rmSync(path, { force: true });
    },
    keep(kept, { id, manifest, chains }, owner) {
      const needs = { blobs: [kept.manifest, ...blobDigestsOf(manifest)], layers: chains };
      const hold: Hold = { holder: { directory: owner }, image: id, kept, ...needs };
      return writeDurably(join(holds, `${hexOf(sha256Digest(Buffer.from(owner)))}.json`), JSON.stringify(hold));
    },
    findKept: (id) => readHolds().find(({ kept }) => kept?.id === id)?.kept,
    heldImages: () => new Set(readHolds().flatMap(({ image }) => image ?? [])),
    usedBytes,
    sweep,
  };
}

export interface Roots extends Pick<ImageStore, 'list' | 'read'> {
  /** Returns the holds whose process is still running or whose container directory still exists. */
  readHolds(): readonly Hold[];
}

/**
 * Creates the store's garbage collector, which measures the store and removes the blobs and layers that are not needed
 * by any named image, container or running operation.
 */
export function createCollector(directory: string, { list, read, readHolds }: Roots) {
  const [blobs, layers] = [join(directory, 'blobs/sha256'), join(directory, 'layers')];

  /** Returns the paths of the blobs and layers that are still needed, relative to the store's directory. */
  const needed = (): ReadonlySet<string> => {
    // Holds are read before names, because a build or pull names its image and then releases its hold.
    const held = readHolds();
    const images = list().map((record) => ({ record, image: read(record.manifest) }));
    const digests = images.flatMap(({ record, image }) =>
      [record.manifest, record.id, record.index ?? [], image ? blobDigestsOf(image.manifest) : []].flat(),
    );
    const chains = images.flatMap(({ image }) => image?.chains ?? []);
    return new Set([
      ...[...digests, ...held.flatMap((hold) => hold.blobs)].map((digest) => join('blobs/sha256', hexOf(digest))),
      ...[...chains, ...held.flatMap((hold) => hold.layers)].flatMap((chain) =>
        readdirSync(layers).map((users) => join('layers', users, hexOf(chain))),
      ),
    ]);
  };

  const candidates = (): readonly string[] => [
    ...readdirSync(blobs).map((name) => join('blobs/sha256', name)),
    ...readdirSync(layers).flatMap((users) =>
      readdirSync(join(layers, users)).map((name) => join('layers', users, name)),
    ),
  ];

  const findGarbage = (): readonly string[] => {
    // Files are listed first, because a file that is written later may have a hold that `needed` has not seen.
    const found = candidates();
    const paths = needed();
    return found.filter((path) => !paths.has(path) && !isLivingDraft(join(directory, path)));
  };

  const bytesOf = (paths: readonly string[]): number =>
    paths.reduce((sum, path) => {
      const size = path.startsWith('blobs')
        ? statSync(join(directory, path), { throwIfNoEntry: false })?.size
        : readJson(join(directory, path, layerSummary), isSummary)?.bytes;
      return sum + (size ?? 0);
    }, 0);

  async function sweep(): Promise<void> {
    const garbage = findGarbage();
    const trash = join(directory, `trash-${randomBytes(8).toString('hex')}`);
    for (const path of garbage) moveInto(join(trash, path), join(directory, path));
    const restoreNeeded = (): boolean => {
      const after = needed();
      const restored = garbage.filter((path) => after.has(path));
      for (const path of restored) moveInto(join(directory, path), join(trash, path));
      return restored.length > 0;
    };
    // The layers of an image that was named meanwhile are known only once its manifest and config are back.
    if (restoreNeeded()) restoreNeeded();
    const old = readdirSync(directory).filter((name) => name.startsWith('trash-'));
    for (const name of old) await removeTree(join(directory, name));
  }

  return { sweep, usedBytes: () => bytesOf(candidates()), garbageBytes: () => bytesOf(findGarbage()) };
}

/**
 * Returns true if a name is a tag that a build, load, tag or push command created on this machine. A pull could not
 * restore such a tag.
 */
export function isLocalTag({ name, isPulled = false }: ImageRecord): boolean {
  return !isPulled && !name.includes('@');
}

/** Returns the digests of an image's layers that are missing or damaged. */
export async function findDamagedLayers(store: ImageStore, { layers }: Manifest): Promise<readonly string[]> {
  const damaged = [];
  for (const { digest } of layers) if ((await store.verifiedSizeOf(digest)) === undefined) damaged.push(digest);
  return damaged;
}

/** @throws OperatingError `IMAGE_NOT_FOUND` if a layer of the image is missing or damaged */
export async function checkLayers(store: ImageStore, name: string, manifest: Manifest): Promise<void> {
  const [damaged] = await findDamagedLayers(store, manifest);
  if (damaged === undefined) return;
  const problem = `the layer ${damaged} of ${name} is damaged on disk`;
  throw new OperatingError('IMAGE_NOT_FOUND', `${problem}: pull, load or build the image again`);
}

export function blobDigestsOf({ config, layers }: Manifest): readonly string[] {
  return [config, ...layers].map(({ digest }: Descriptor) => digest);
}

/**
 * Combines an image's manifest and config, and computes its layers' chain IDs.
 * @throws OperatingError `IMAGE_PULL_FAILED` if the two list different numbers of layers
 */
export function storedImage(manifest: Manifest, config: ImageConfig): StoredImage {
  if (config.diffIds.length !== manifest.layers.length)
    throw unusableImageError('its config and its manifest list different numbers of layers');
  return { id: manifest.config.digest, manifest, config, chains: chainIds(config.diffIds) };
}

function hexOf(digest: string): string {
  return digest.slice(digest.indexOf(':') + 1);
}

function isAlive(holder: Holder): boolean {
  return 'process' in holder ? isRunning(holder.process) : existsSync(holder.directory);
}

function moveInto(target: string, source: string): void {
  // These errors mean that another process has already removed the source, or has just recreated the target.
  tolerate(['ENOENT', 'ENOTEMPTY', 'EEXIST'], () => {
    mkdirSync(join(target, '..'), { recursive: true });
    renameSync(source, target);
  });
}

function readIfThere(path: string): Buffer | undefined {
  return statSync(path, { throwIfNoEntry: false }) ? readFileSync(path) : undefined;
}

function isImageRecord(value: unknown): value is ImageRecord {
  return isRecord(value) && typeof value['name'] === 'string' && typeof value['manifest'] === 'string';
}

export function isSummary(value: unknown): value is LayerSummary {
  return isRecord(value) && typeof value['bytes'] === 'number';
}

function isHold(value: unknown): value is Hold {
  return isRecord(value) && isRecord(value['holder']) && Array.isArray(value['layers']);
}
