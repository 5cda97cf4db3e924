/**
 * The image library lists, tags, pulls, loads and removes the images of a machine. Unpacking them is the runtime's job.
 */
import { accessSync, constants, mkdirSync } from 'node:fs';
import { isAbsolute, join } from 'node:path';
import { type Clock, type TargetCheck, OperatingError, homeDirectory } from '@flotilla/base';
import type { AuthConfig, Image, SharedSource } from '@flotilla/cri';
import { isRootOfMachine, nodeArchitecture, nodeOperatingSystem } from '@flotilla/linux';
import { type ArchiveSource, loadImages } from './image-archive.ts';
import { formatImageName, parseImageName, parseTag, pinsImage } from './format/image-name.ts';
import { writeArchive } from './archive-writer.ts';
import { pushImage, type PushRequest } from './registry/push.ts';
import { type LocatedImage, type UseImage, locateImage, pullImage } from './registry/pull.ts';
import {
  checkLayers,
  isLocalTag,
  openImageStore,
  type ImageRecord,
  type ImageStore,
  type StoredImage,
} from './store/image-store.ts';
import type { Platform } from './format/manifest.ts';
import { type RegistryClient, createRegistryClient } from './registry/client.ts';
import { fromAnyServer } from './registry/image-servers.ts';
import { readRegistrySettings, type RegistrySettings } from './registry/settings.ts';

export interface ImageLibraryOptions {
  /** The directory of the image store. Several processes may share it. */
  readonly directory: string;
  /**
   * The registry mirrors, certificates and credentials. Default: no mirrors, and registries on `localhost` are allowed.
   */
  readonly registries?: RegistrySettings | undefined;
  /** Unix socket of a CONNECT proxy for image pulls. */
  readonly registryProxy?: string | undefined;
  /** The environment variables that configure HTTP proxies and CA files. Default: this process's environment. */
  readonly env?: NodeJS.ProcessEnv;
  readonly clock: Clock;
}

export interface ImageLibrary {
  readonly store: ImageStore;
  list(): readonly Image[];
  /**
   * Finds an image by its ID, by any of its names, or by the repository of such a name and a digest.
   * @throws OperatingError `IMAGE_NAME_INVALID` if the name is malformed
   */
  find(image: string): { readonly image: Image; readonly stored: StoredImage } | undefined;
  /**
   * Pulls an image and returns its ID. The image is protected from garbage collection until `options.use` has finished.
   * @throws OperatingError `IMAGE_NAME_INVALID`, `IMAGE_PULL_FAILED` or `REGISTRY_UNAVAILABLE`
   */
  pull(image: string, options: PullingOptions): Promise<string>;
  /** Returns the image ID that `pull` would return, but downloads only manifests. Throws the same errors as `pull`. */
  resolve(image: string, options: Pick<PullingOptions, 'auth' | 'check' | 'signal'>): Promise<string>;
  /** Like `resolve`, but also returns the image's digest in the registry. */
  locate(image: string, options: Pick<PullingOptions, 'auth' | 'check' | 'signal'>): Promise<LocatedImage>;
  /**
   * Imports an image archive, and returns the names of its images.
   * @param name the name to use if the archive does not name its image
   * @throws OperatingError `IMAGE_ARCHIVE_INVALID` or `IMAGE_NAME_INVALID`
   */
  load(source: ArchiveSource, name?: string, signal?: AbortSignal): Promise<readonly string[]>;
  /**
   * Yields an archive of the given images, in a format that `load` can import.
   * @throws OperatingError `IMAGE_NOT_FOUND` or `IMAGE_NAME_INVALID`
   */
  save(images: readonly string[]): AsyncIterable<Buffer>;
  /**
   * Gives an image an additional name, and returns that name in canonical form.
   * @throws OperatingError `IMAGE_NOT_FOUND` or `IMAGE_NAME_INVALID`
   */
  tag(image: string, name: string): Promise<string>;
  /**
   * Pushes an image to its registry, and returns the digest of the pushed manifest.
   * @throws OperatingError `IMAGE_NOT_FOUND`, `IMAGE_NAME_INVALID`, `IMAGE_PUSH_FAILED` or `REGISTRY_UNAVAILABLE`
   */
  push(image: string, options: Omit<PushRequest, 'name' | 'tag'>): Promise<string>;
  /**
   * Downloads a URL, with the same proxies, CAs and restriction on loopback addresses as image pulls.
   * @throws OperatingError `DOWNLOAD_FAILED` if the download fails
   */
  download(url: URL, signal: AbortSignal): AsyncIterable<Buffer>;
  /**
   * Removes an image with all its names. Layers that existing containers use are kept. A missing image is not an error.
   * @throws OperatingError `IMAGE_NAME_INVALID` if the name is malformed
   */
  remove(image: string): Promise<void>;
  /**
   * Like `remove`, but if `image` is one of several tags of an image, only that tag is removed.
   * @throws OperatingError `IMAGE_NAME_INVALID` if the name is malformed
   */
  removeTag(image: string): Promise<void>;
  close(): Promise<void>;
}

export interface PullingOptions {
  readonly auth?: AuthConfig | undefined;
  readonly shared?: SharedSource | undefined;
  /**
   * A check that every dialed address must pass, except the addresses of explicitly allowed registries. Reuse the same
   * function across pulls, because each distinct function gets its own connection pool.
   */
  readonly check?: TargetCheck | undefined;
  readonly signal: AbortSignal;
  readonly use?: UseImage;
}

/**
 * Returns the image store's default directory. It is system-wide for root, and per user otherwise, because users cannot
 * read each other's layers.
 */
export function defaultImageDirectory(): string {
  if (isRootOfMachine()) return '/var/lib/flotilla/images';
  const given = process.env['XDG_DATA_HOME'] ?? '';
  // The XDG specification says to ignore an empty or a relative path.
  return join(isAbsolute(given) ? given : join(homeDirectory(), '.local/share'), 'flotilla/images');
}

/**
 * Returns the directory for the kubelet's images: the default image directory, or a subdirectory of the runtime's
 * directory if the default is not writable, as for a user without a home.
 */
export function imageDirectoryFor(runtimeDirectory: string): string {
  const shared = defaultImageDirectory();
  try {
    mkdirSync(shared, { recursive: true, mode: 0o700 });
    accessSync(shared, constants.W_OK);
    return shared;
  } catch {
    // The default directory is unusable, for whatever reason, so fall back to the runtime's directory.
    return join(runtimeDirectory, 'images');
  }
}

export const platform: Platform = {
  os: nodeOperatingSystem,
  architecture: nodeArchitecture,
  variant: nodeArchitecture === 'arm' ? `v${armVersion()}` : undefined,
};

const imageIdPattern = /^(?:sha256:)?([0-9a-f]{64})$/;

export function openImageLibrary(options: ImageLibraryOptions): ImageLibrary {
  const { directory, registries = readRegistrySettings(), registryProxy, env = process.env, clock } = options;
  const store = openImageStore(directory);
  const registry = createRegistryClient({ settings: registries, gatewaySocket: registryProxy, env, clock });

  const forget = async (records: readonly ImageRecord[]): Promise<void> => {
    for (const { name } of records) store.forget(name);
    await store.sweep();
  };
  const locate: ImageLibrary['locate'] = async (image, { auth, check, signal }) =>
    locateImage({ store, registry, platform, clock }, { name: parseImageName(image), auth, check, signal });

  return {
    store,
    list() {
      const [records, held] = [store.list(), store.heldImages()];
      const ids = [...new Set(records.map(({ id }) => id))];
      return ids.flatMap(
        (id) =>
          describeImage(
            store,
            records.filter((record) => record.id === id),
            held,
          )?.image ?? [],
      );
    },
    find: (image) =>
      describeImage(store, findRecords(store, image), store.heldImages()) ?? describeKeptImage(store, image),
    async pull(image, { auth, shared, check, signal, use }) {
      const request = { name: parseImageName(image), digest: shared?.digest, auth, check, signal };
      const pullFrom = (from: RegistryClient) => pullImage({ store, registry: from, platform, clock }, request, use);
      return (await (shared ? fromAnyServer(shared.servers, { clock, signal }, pullFrom) : pullFrom(registry))).id;
    },
    resolve: async (image, request) => (await locate(image, request)).id,
    locate,
    async load(source, name, signal) {
      const records = await loadImages(source, { store, platform, name, clock, signal });
      return records.map((record) => record.name);
    },
    save: (images) =>
      writeArchive(
        store,
        images
          .map((image) => requireImage(store, image).record)
          .map(({ name, manifest }) => ({ name, digest: manifest })),
      ),
    async tag(image, given) {
      const name = formatImageName(parseTag(given));
      await store.name({
        ...requireImage(store, image).record,
        name,
        index: undefined,
        isPulled: false,
        createdAtMs: clock.wallMs(),
      });
      return name;
    },
    async push(image, options) {
      const name = parseTag(image);
      const { record, stored } = requireImage(store, image);
      await checkLayers(store, record.name, stored.manifest);
      const request = { ...options, name, tag: name.version.tag };
      return pushImage({ store, registry, image: stored, digest: record.manifest }, request);
    },
    download: registry.download,
    remove: (image) => forget(findRecords(store, image)),
    async removeTag(image) {
      const records = findRecords(store, image);
      const hasOtherTag = records.slice(1).some(({ name }) => !name.includes('@'));
      await forget(hasOtherTag && !imageIdPattern.test(image) ? records.slice(0, 1) : records);
    },
    close: () => registry.close(),
  };
}

function describeKeptImage(store: ImageStore, id: string): ReturnType<ImageLibrary['find']> {
  const record = store.findKept(id);
  const found = record && describeImage(store, [record], new Set([id]));
  return found && { ...found, image: { ...found.image, repo_tags: [], repo_digests: [], isLocal: false } };
}

/** Returns the records of all names of an image, starting with the name that was given. */
function findRecords(store: ImageStore, image: string): readonly ImageRecord[] {
  const id = imageIdPattern.exec(image)?.[1];
  const records = store.list();
  const found = id === undefined ? findByName(records, image) : records.find((record) => record.id === `sha256:${id}`);
  return found ? [found, ...records.filter((record) => record.id === found.id && record !== found)] : [];
}

function findByName(records: readonly ImageRecord[], image: string): ImageRecord | undefined {
  const name = formatImageName(parseImageName(image));
  // A pull records the digest as a name of its own, but a load or a build records only the tag.
  return (
    records.find((record) => record.name === name) ??
    records.find((record) => isLocalTag(record) && pinsImage(name, { ...record, digest: record.manifest }))
  );
}

/**
 * Returns the record and the stored documents of an image.
 * @throws OperatingError `IMAGE_NOT_FOUND` if the store does not have the complete image
 */
function requireImage(
  store: ImageStore,
  image: string,
): { readonly record: ImageRecord; readonly stored: StoredImage } {
  const [record] = findRecords(store, image);
  const stored = record && describeImage(store, [record], new Set())?.stored;
  if (!stored) throw new OperatingError('IMAGE_NOT_FOUND', `there is no image ${image}`);
  return { record, stored };
}

/**
 * Builds the CRI description of an image from the records of its names. Returns undefined if a part of the image is
 * missing from the store.
 * @param held the IDs of the images that containers use
 */
function describeImage(store: ImageStore, records: readonly ImageRecord[], held: ReadonlySet<string>) {
  const [first] = records;
  const stored = first && store.read(first.manifest);
  if (!stored || !stored.manifest.layers.every(store.hasBlob)) return undefined;
  const [user = ''] = stored.config.user.split(':');
  const isNumber = /^\d+$/.test(user);
  const names = records.map(({ name }) => name).sort();
  const image: Image = {
    id: stored.id,
    repo_tags: names.filter((name) => !name.includes('@')),
    repo_digests: names.filter((name) => name.includes('@')),
    size: first.size,
    ...(isNumber && { uid: { value: Number(user) } }),
    username: isNumber ? '' : user,
    pinned: held.has(stored.id),
    isLocal: records.some(isLocalTag),
    ...(stored.config.healthcheck && { healthcheck: stored.config.healthcheck }),
    ...(stored.config.volumes.length > 0 && { volumes: stored.config.volumes }),
  };
  return { image, stored };
}

/**
 * Returns the ARM architecture version that Node.js was built for, which this machine is therefore known to support.
 */
function armVersion(): number {
  const { variables } = process.config as { readonly variables: { readonly arm_version?: string } };
  return Number(variables.arm_version ?? 7);
}
