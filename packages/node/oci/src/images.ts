/**
 * Provides images to a runtime: the CRI ImageService, and the unpacked layers and config that a container gets from its
 * image.
 */
import { OperatingError, type Clock } from '@flotilla/base';
import { type ContainerConfig, type ImageService, hostImage } from '@flotilla/cri';
import type { KeptIds, UserNamespace } from '@flotilla/linux';
import { applyImage } from './format/image-config.ts';
import type { ImageLibrary } from './image-library.ts';
import { type StoredImage, blobDigestsOf } from './store/image-store.ts';
import { readImageFile } from './layers/image-files.ts';
import { createUnpacker, type UnpackedImage } from './layers/unpacking.ts';

export interface ImagesOptions {
  readonly library: ImageLibrary;
  /** The user namespace that owns the layers' files. */
  readonly users: UserNamespace;
  /**
   * The uid and gid that are swapped with root's in keep-id mode. That mode gives the host user the same IDs inside a
   * container as on the host. Default: no container uses keep-id.
   */
  readonly keptIds?: KeptIds | undefined;
  readonly clock: Clock;
}

export interface Images {
  readonly service: ImageService;
  /**
   * Unpacks a container's image and fills in the container's config from it. The image is protected from garbage
   * collection as long as the container's directory exists. Returns undefined for `hostImage`, which runs the host's
   * programs.
   * @throws OperatingError `INVALID_CONTAINER` if the image is missing or unusable
   */
  prepare(config: ContainerConfig, directory: string): Promise<PreparedImage | undefined>;
  /**
   * Unpacks an image, and protects it from garbage collection as long as `directory` exists.
   * @param options with `keepsIds`, returns a separate copy of the layers in which root and the host user are swapped
   *   as file owners, for a container in which that user keeps the same uid
   * @throws OperatingError `INVALID_CONTAINER` if the image is missing or unusable
   */
  layersOf(name: string, directory: string, options?: Partial<UseOptions>): Promise<UnpackedImage>;
}

interface UseOptions {
  readonly keepsIds: boolean;
  /** Whether to check the unpacked layers for damage again, even if this process has already checked them. */
  readonly recheck: boolean;
}

export interface PreparedImage extends UnpackedImage {
  readonly config: ContainerConfig;
  /** The image's VOLUME directories. */
  readonly volumes: readonly string[];
}

export function createImages({ library, users, keptIds, clock }: ImagesOptions): Images {
  const { store } = library;
  const unpacker = createUnpacker({ store, users, clock });
  const keptUnpacker = keptIds ? createUnpacker({ store, users, keptIds, clock }) : unpacker;
  const find = (name: string): StoredImage => {
    const image = library.find(name)?.stored;
    if (!image) throw new OperatingError('INVALID_CONTAINER', `image "${name}" is not present on the node`);
    return image;
  };
  const use = async (
    image: StoredImage,
    directory: string,
    options: Partial<UseOptions> = {},
  ): Promise<UnpackedImage> => {
    const { keepsIds = false, recheck = false } = options;
    const needs = { image: image.id, blobs: blobDigestsOf(image.manifest), layers: image.chains };
    const release = store.hold({ holder: { directory }, ...needs });
    try {
      return await (keepsIds ? keptUnpacker : unpacker).unpack(image, { recheck });
    } catch (error) {
      release();
      if (!(error instanceof OperatingError) || error.code === 'INVALID_CONTAINER') throw error;
      throw new OperatingError('INVALID_CONTAINER', error.message, { cause: error });
    }
  };
  return {
    service: createService(library, { unpack: unpacker.unpack, clock }),
    async prepare(config, directory) {
      if (config.image.image === hostImage) return undefined;
      const image = find(config.image.image);
      // Check the layers again when a container is restarted, because a damaged layer may be why it crashed.
      const unpacked = await use(image, directory, { recheck: config.metadata.attempt > 0 });
      const read = (path: string): string => readImageFile(unpacked.layers, path);
      const accounts = { passwd: read('/etc/passwd'), group: read('/etc/group') };
      return { ...unpacked, config: applyImage(config, image.config, accounts), volumes: image.config.volumes };
    },
    layersOf: async (name, directory, options) => use(find(name), directory, options),
  };
}

interface ServiceParts {
  readonly unpack: ReturnType<typeof createUnpacker>['unpack'];
  readonly clock: Clock;
}

/**
 * Creates the CRI ImageService. All methods are `async`, so that an error that the library throws synchronously becomes
 * a rejection.
 */
function createService(library: ImageLibrary, { unpack, clock }: ServiceParts): ImageService {
  return {
    sharedDirectory: library.store.directory,
    async listImages({ filter }) {
      if (!filter?.image) return { images: library.list() };
      const found = library.find(filter.image.image);
      return { images: found ? [found.image] : [] };
    },
    async imageStatus({ image }) {
      const found = library.find(image.image);
      return found ? { image: found.image } : {};
    },
    async pullImage({ image, auth, shared, check }, { signal = new AbortController().signal } = {}) {
      return { image_ref: await library.pull(image.image, { auth, shared, check, signal, use: unpack }) };
    },
    async keepImage({ image: { image: id }, directory }) {
      const { store } = library;
      const record = store.list().find((one) => one.id === id) ?? store.findKept(id);
      const stored = record && store.read(record.manifest);
      if (!stored) throw new OperatingError('INVALID_CONTAINER', `image "${id}" is not present on the node`);
      await store.keep(record, stored, directory);
    },
    removeImage: ({ image }) => library.remove(image.image),
    async imageFsInfo() {
      const { directory } = library.store;
      const timestamp = BigInt(clock.wallMs()) * 1_000_000n;
      const used = { value: library.store.usedBytes() };
      return { image_filesystems: [{ timestamp, fs_id: { mountpoint: directory }, used_bytes: used }] };
    },
  };
}
