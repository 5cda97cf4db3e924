/** Pulls images from registries into the store. */
import { readFileSync } from 'node:fs';
import { OperatingError, type Clock } from '@flotilla/base';
import { identifyChild } from '@flotilla/linux';
import { downloadBlob } from './blob-download.ts';
import { parseImageConfig } from '../format/image-config.ts';
import { formatImageName } from '../format/image-name.ts';
import { NoSpaceError } from '../store/free-space.ts';
import {
  blobDigestsOf,
  isLocalTag,
  storedImage,
  type ImageRecord,
  type ImageStore,
  type StoredImage,
} from '../store/image-store.ts';
import {
  choosePlatform,
  sha256Digest,
  parseManifest,
  unusableImageError,
  type Descriptor,
  type Manifest,
  type Platform,
  documentMaxBytes,
} from '../format/manifest.ts';
import type { RegistryClient } from './client.ts';
import type { RegistryRequest } from './exchange.ts';

export interface PullOptions {
  readonly store: ImageStore;
  readonly registry: RegistryClient;
  readonly platform: Platform;
  readonly clock: Clock;
}

export interface PullRequest extends RegistryRequest {
  /** The digest of the manifest to pull for this name. Default: the registry resolves the name. */
  readonly digest?: string | undefined;
}

/** Runs while an image's layers are downloaded. It may read a layer's blob once `untilDownloaded` has resolved for the blob's digest. */
export type UseImage = (
  image: StoredImage,
  layers: { readonly untilDownloaded: (digest: string) => Promise<void> },
) => Promise<unknown>;

/** The number of layers that are downloaded at the same time, as in Docker. */
const parallelLayers = 3;
/** Maximum nesting depth of indexes. Real images need one or two levels. */
const maxIndexDepth = 4;

/**
 * Pulls an image, and records it under the requested name and under its digest. The image is protected from garbage
 * collection until `use` has finished.
 * @throws OperatingError `IMAGE_PULL_FAILED` or `REGISTRY_UNAVAILABLE` if the pull fails
 */
export async function pullImage(options: PullOptions, request: PullRequest, use?: UseImage): Promise<ImageRecord> {
  const { store, registry, clock } = options;
  const { manifest, bytes, digest, named } = await findManifest(options, request);
  const { config, layers } = manifest;
  if (config.size > documentMaxBytes) throw unusableImageError(`its config is larger than ${documentMaxBytes} bytes`);
  const holder = { process: identifyChild(process.pid) };
  const releases = [store.hold({ holder, blobs: [digest, ...blobDigestsOf(manifest)], layers: [] })];
  const bring = (blob: Descriptor, signal: AbortSignal): Promise<void> =>
    downloadBlob(store, blob, { registry, request: { ...request, signal }, clock });
  try {
    await bring(config, request.signal);
    const image = storedImage(manifest, parseImageConfig(readFileSync(store.blobPath(config.digest))));
    releases.push(store.hold({ holder, blobs: [], layers: image.chains }));
    await downloadWhileUsing(image, bring, { use, signal: request.signal });
    await store.writeBlob(bytes);
    const size = [config, ...layers].reduce((sum, blob) => sum + blob.size, 0);
    const index = named === digest ? undefined : named;
    const record = { id: image.id, manifest: digest, index, size, createdAtMs: clock.wallMs() };
    const byDigest = { ...request.name, version: { digest: named } };
    // Do not mark a tag that was created on this machine as pulled, because that would let garbage collection remove
    // it. Such a tag could not be pulled again, because the local registry serves this same store.
    const known = store.list().filter(({ id }) => id === image.id);
    for (const name of [byDigest, request.name].map(formatImageName)) {
      const isPulled = !known.some((one) => one.name === name && isLocalTag(one));
      await store.name({ ...record, name, isPulled });
    }
    return { ...record, name: formatImageName(request.name) };
  } catch (error) {
    if (!(error instanceof NoSpaceError)) throw error;
    // The disk is full. Remove the layers that were already downloaded, because they would use space that other images
    // need.
    for (const release of releases) release();
    await store.sweep();
    throw error;
  } finally {
    for (const release of releases) release();
  }
}

export interface LocatedImage {
  /** The image's ID, which is the digest of its config. */
  readonly id: string;
  /** The digest by which the registry serves the image. */
  readonly digest: string;
}

/** Looks up an image in its registry. */
export async function locateImage(options: PullOptions, request: PullRequest): Promise<LocatedImage> {
  const { manifest, named } = await findManifest(options, request);
  return { id: manifest.config.digest, digest: named };
}

interface FoundManifest {
  readonly manifest: Manifest;
  readonly bytes: Uint8Array;
  readonly digest: string;
  /**
   * The digest that the reference resolves to. For a multi-platform image it is the index's digest, and differs from
   * `digest`, which is that of the chosen manifest.
   */
  readonly named: string;
}

async function findManifest({ store, registry, platform }: PullOptions, request: PullRequest): Promise<FoundManifest> {
  const { host, version } = request.name;
  const named = request.digest ?? (await registry.resolve(request, version.digest ?? version.tag));
  // Only images from this registry count. Otherwise anybody who knows the digest of a private image could run it, by
  // serving that digest from a registry of their own.
  const known = store.list().filter(({ name, isPulled }) => isPulled && name.startsWith(`${host}/`));
  let digest = known.find(({ index, manifest }) => index === named && store.read(manifest))?.manifest ?? named;
  for (let step = 0; step < maxIndexDepth; step += 1) {
    const isStored = known.some(({ manifest }) => manifest === digest) && store.read(digest) !== undefined;
    const bytes = isStored ? readFileSync(store.blobPath(digest)) : await registry.manifest(request, digest);
    if (sha256Digest(bytes) !== digest)
      throw new OperatingError('IMAGE_PULL_FAILED', `the registry returned ${sha256Digest(bytes)} for ${digest}`);
    const manifest = parseManifest(bytes);
    if ('config' in manifest) return { manifest, bytes, digest, named };
    ({ digest } = choosePlatform(manifest, platform));
  }
  throw unusableImageError('its indexes are nested too deeply');
}

/**
 * Downloads an image's layers, lowest first, and runs `use` meanwhile. The first failure aborts the downloads, and is thrown once
 * everything has ended.
 */
async function downloadWhileUsing(
  image: StoredImage,
  download: (blob: Descriptor, signal: AbortSignal) => Promise<void>,
  { use, signal }: { readonly use: UseImage | undefined; readonly signal: AbortSignal },
): Promise<void> {
  const stop = new AbortController();
  const either = AbortSignal.any([signal, stop.signal]);
  const fail = (error: unknown): never => {
    stop.abort(error);
    throw error;
  };
  const limited = limitConcurrency(parallelLayers);
  const downloads = new Map<string, Promise<void>>();
  for (const layer of image.manifest.layers) {
    if (!downloads.has(layer.digest))
      downloads.set(
        layer.digest,
        limited(() => download(layer, either).catch(fail)),
      );
  }
  const using = use?.(image, { untilDownloaded: async (digest) => downloads.get(digest) }).catch(fail);
  await Promise.allSettled([...downloads.values(), using]);
  stop.signal.throwIfAborted();
}

/** Returns a function that runs at most `max` jobs at a time, in the order of the calls. */
function limitConcurrency(max: number): (job: () => Promise<void>) => Promise<void> {
  const waiting: (() => void)[] = [];
  let unfinished = 0;
  return async (job) => {
    if (++unfinished > max) await new Promise<void>((resolve) => void waiting.push(resolve));
    try {
      await job();
    } finally {
      unfinished -= 1;
      waiting.shift()?.();
    }
  };
}
