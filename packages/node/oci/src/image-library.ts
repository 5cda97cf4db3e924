/** Lists, names, adds and removes the images of a machine. Unpacking them is the runtime's job. */
import { accessSync, constants, mkdirSync } from 'node:fs';
import { isAbsolute, join } from 'node:path';
import { type Clock, type TargetCheck, OperatingError, homeDirectory } from '@flotilla/base';
import type { AuthConfig, Image, SharedSource } from '@flotilla/cri';
import { isRootOfMachine, nodeArchitecture, nodeOperatingSystem } from '@flotilla/linux';
import { type ArchiveSource, loadImages } from './image-archive.ts';
import { formatImageName, parseImageName, parseTag } from './format/image-name.ts';
import { writeArchive } from './archive-writer.ts';
import { pushImage, type PushRequest } from './registry/push.ts';
import { type UseImage, pullImage, resolveImageId } from './registry/pull.ts';
import {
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
  /** Several processes may share this directory. */
  readonly directory: string;
  /** Default: no mirrors, and `localhost` is allowed. */
  readonly registries?: RegistrySettings | undefined;
  /** Unix socket of a CONNECT proxy for image pulls. */
  readonly registryProxy?: string | undefined;
  /** Names the HTTP proxies and CA files. Default: this process's environment. */
  readonly env?: NodeJS.ProcessEnv;
  readonly clock: Clock;
}

export interface ImageLibrary {
  readonly store: ImageStore;
  list(): readonly Image[];
  /** Finds an image by its id or any of its names. @throws OperatingError `IMAGE_NAME_INVALID` */
  find(image: string): { readonly image: Image; readonly stored: StoredImage } | undefined;
  /**
   * Returns the id. The image is not removed until `use` has finished.
   * @throws OperatingError `IMAGE_NAME_INVALID`, `IMAGE_PULL_FAILED`, `REGISTRY_UNAVAILABLE`
   */
  pull(image: string, options: PullingOptions): Promise<string>;
  /** Returns the id that `pull` would return, and downloads only manifests. Throws like `pull`. */
  resolve(image: string, options: Pick<PullingOptions, 'auth' | 'check' | 'signal'>): Promise<string>;
  /**
   * Imports an image archive, and returns the images' names.
   * @param name for an archive that names no image
   * @throws OperatingError `IMAGE_ARCHIVE_INVALID`, `IMAGE_NAME_INVALID`
   */
  load(source: ArchiveSource, name?: string): Promise<readonly string[]>;
  /** Writes an archive that `load` reads. @throws OperatingError `IMAGE_NOT_FOUND`, `IMAGE_NAME_INVALID` */
  save(images: readonly string[]): AsyncIterable<Buffer>;
  /** Gives an image another name, and returns that. @throws OperatingError `IMAGE_NOT_FOUND`, `IMAGE_NAME_INVALID` */
  tag(image: string, name: string): Promise<string>;
  /**
   * Returns the digest of the manifest in the registry.
   * @throws OperatingError `IMAGE_NOT_FOUND`, `IMAGE_NAME_INVALID`, `IMAGE_PUSH_FAILED`, `REGISTRY_UNAVAILABLE`
   */
  push(image: string, options: Omit<PushRequest, 'name' | 'tag'>): Promise<string>;
  /** Fetches a URL with the proxies, the CAs and the loopback rule of pulls. @throws OperatingError `DOWNLOAD_FAILED` */
  download(url: URL, signal: AbortSignal): AsyncIterable<Buffer>;
  /**
   * Removes an image with all its names. Containers keep the parts that they need. A missing image is not an error.
   * @throws OperatingError `IMAGE_NAME_INVALID`
   */
  remove(image: string): Promise<void>;
  /**
   * Like `remove`, but given one of an image's several tags, it removes only that tag.
   * @throws OperatingError `IMAGE_NAME_INVALID`
   */
  removeTag(image: string): Promise<void>;
  close(): Promise<void>;
}

export interface PullingOptions {
  readonly auth?: AuthConfig | undefined;
  readonly shared?: SharedSource | undefined;
  /** Each address that is dialed must pass it, except those of allowed registries. Use one function for many pulls: each has its own connections. */
  readonly check?: TargetCheck | undefined;
  readonly signal: AbortSignal;
  readonly use?: UseImage;
}

/**
 * The image store's default directory: system-wide for root, and per user for others, who cannot read each other's
 * layers.
 */
export function defaultImageDirectory(): string {
  if (isRootOfMachine()) return '/var/lib/flotilla/images';
  const given = process.env['XDG_DATA_HOME'] ?? '';
  // The XDG specification says to ignore an empty or a relative path.
  return join(isAbsolute(given) ? given : join(homeDirectory(), '.local/share'), 'flotilla/images');
}

/** If the kubelet's user has no home, images go into the runtime's directory. */
export function imageDirectoryFor(runtimeDirectory: string): string {
  const shared = defaultImageDirectory();
  try {
    mkdirSync(shared, { recursive: true, mode: 0o700 });
    accessSync(shared, constants.W_OK);
    return shared;
  } catch {
    // Whatever the error is, images need another place.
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
    find: (image) => describeImage(store, findRecords(store, image), store.heldImages()),
    async pull(image, { auth, shared, check, signal, use }) {
      const request = { name: parseImageName(image), digest: shared?.digest, auth, check, signal };
      const pullFrom = (from: RegistryClient) => pullImage({ store, registry: from, platform, clock }, request, use);
      return (await (shared ? fromAnyServer(shared.servers, { clock, signal }, pullFrom) : pullFrom(registry))).id;
    },
    resolve: async (image, { auth, check, signal }) =>
      resolveImageId({ store, registry, platform, clock }, { name: parseImageName(image), auth, check, signal }),
    async load(source, name) {
      const records = await loadImages(source, { store, platform, name, clock });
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

/** All names of an image, beginning with the given one. */
function findRecords(store: ImageStore, image: string): readonly ImageRecord[] {
  const id = imageIdPattern.exec(image)?.[1];
  const name = id === undefined ? formatImageName(parseImageName(image)) : undefined;
  const records = store.list();
  const found = records.find((record) => (id === undefined ? record.name === name : record.id === `sha256:${id}`));
  return found ? [found, ...records.filter((record) => record.id === found.id && record !== found)] : [];
}

/** @throws OperatingError `IMAGE_NOT_FOUND` */
function requireImage(
  store: ImageStore,
  image: string,
): { readonly record: ImageRecord; readonly stored: StoredImage } {
  const [record] = findRecords(store, image);
  const stored = record && describeImage(store, [record], new Set())?.stored;
  if (!stored) throw new OperatingError('IMAGE_NOT_FOUND', `there is no image ${image}`);
  return { record, stored };
}

/** Returns undefined if a part of the image is missing. @param held the ids of the images that containers use */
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
    isLocal: records.some((record) => isLocalTag(record, records)),
    ...(stored.config.healthcheck && { healthcheck: stored.config.healthcheck }),
    ...(stored.config.volumes.length > 0 && { volumes: stored.config.volumes }),
  };
  return { image, stored };
}

/** The version of ARM's instructions that Node was built for, which the machine runs in any case. */
function armVersion(): number {
  const { variables } = process.config as { readonly variables: { readonly arm_version?: string } };
  return Number(variables.arm_version ?? 7);
}
