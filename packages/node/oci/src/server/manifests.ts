/**
 * Reads and writes the local registry's manifests. They are the images of the image store: a push creates the same
 * records as a pull.
 */
import { existsSync, readFileSync } from 'node:fs';
import type { Clock } from '@flotilla/base';
import { parseImageConfig } from '../format/image-config.ts';
import { type ImageName, formatImageName, pinsImage } from '../format/image-name.ts';
import {
  type ImageIndex,
  type Manifest,
  choosePlatform,
  sha256Digest,
  documentMaxBytes,
  indexTypes,
  manifestTypes,
  parseDocument,
  parseManifest,
} from '../format/manifest.ts';
import { platform } from '../image-library.ts';
import { type ImageRecord, type ImageStore, blobDigestsOf, storedImage } from '../store/image-store.ts';
import { RegistryError } from './registry-error.ts';
import type { Uploads } from './uploads.ts';

export interface RegistryStorage {
  readonly store: ImageStore;
  readonly uploads: Uploads;
  readonly clock: Clock;
}

/**
 * Returns the manifest or index that an image name refers to.
 * @throws RegistryError `MANIFEST_UNKNOWN` if there is no such image
 */
export function getManifest(store: ImageStore, name: ImageName) {
  const record = recordOf(store, name);
  // Prefer the index, but fall back to the manifest: for a pulled multi-platform image, the store has only this
  // platform's manifest.
  const candidates = record ? [name.version.digest ?? [record.index ?? [], record.manifest]].flat(2) : [];
  const digest = candidates.find((one) => existsSync(store.blobPath(one)));
  if (digest === undefined) throw new RegistryError('MANIFEST_UNKNOWN', `there is no image ${formatImageName(name)}`);
  const bytes = readFileSync(store.blobPath(digest));
  const { manifests, mediaType = (manifests ? indexTypes : manifestTypes)[0] } = parseDocument(bytes, 'manifest');
  return { bytes, digest, mediaType: String(mediaType) };
}

/**
 * Stores a pushed manifest or index under the given name, and returns its digest.
 * @throws RegistryError if the digest does not match or a referenced blob is missing; OperatingError
 *   `IMAGE_PULL_FAILED` if the document is invalid
 */
export async function putManifest(storage: RegistryStorage, name: ImageName, bytes: Uint8Array): Promise<string> {
  const { store, uploads, clock } = storage;
  const digest = sha256Digest(bytes);
  if ((name.version.digest ?? digest) !== digest)
    throw new RegistryError('DIGEST_INVALID', `the manifest's digest is ${digest}`);
  const manifest = parseManifest(bytes);
  const image =
    'config' in manifest
      ? { ...(await checkedImage(storage, manifest)), manifest: digest }
      : { ...imageOfIndex(store, name, manifest), index: digest };
  uploads.hold(digest);
  await store.writeBlob(bytes);
  for (const one of new Set([{ ...name, version: { digest } }, name].map(formatImageName)))
    await store.name({ ...image, name: one, isPulled: false, createdAtMs: clock.wallMs() });
  for (const blob of [digest, ...('config' in manifest ? blobDigestsOf(manifest) : [])]) uploads.release(blob);
  return digest;
}

async function checkedImage(
  { store, uploads }: RegistryStorage,
  manifest: Manifest,
): Promise<Pick<ImageRecord, 'id' | 'size'>> {
  const { config, layers } = manifest;
  for (const { digest, size } of [config, ...layers]) {
    if ((await uploads.holdIfPresent(digest)) !== size)
      throw new RegistryError('MANIFEST_BLOB_UNKNOWN', `there is no blob ${digest} of ${size} bytes`);
  }
  if (config.size > documentMaxBytes) throw new RegistryError('SIZE_INVALID', "the image's config is too large");
  const { id } = storedImage(manifest, parseImageConfig(readFileSync(store.blobPath(config.digest))));
  return { id, size: layers.reduce((sum, { size }) => sum + size, config.size) };
}

function imageOfIndex(store: ImageStore, name: ImageName, index: ImageIndex): ImageRecord {
  const { digest } = choosePlatform(index, platform);
  const record = recordOf(store, { ...name, version: { digest } });
  if (!record) throw new RegistryError('MANIFEST_BLOB_UNKNOWN', `there is no manifest ${digest}`);
  return record;
}

function recordOf(store: ImageStore, name: ImageName): ImageRecord | undefined {
  const text = formatImageName(name);
  const records = store.list();
  // Clients resolve a tag and then ask for its digest, but a load or a build records only the tag.
  const isPinned = (record: ImageRecord): boolean => pinsImage(text, { ...record, digest: record.manifest });
  return records.find((record) => record.name === text) ?? records.find(isPinned);
}
