/**
 * Provides tests with an image library in a temporary directory, and creates the manifests, configs and layers of small
 * images. No external program is needed.
 */
import { createHash } from 'node:crypto';
import { readdirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import type { Test } from 'tap';
import { type Clock, createManualClock } from '@flotilla/base';
import type { UserNamespace } from '@flotilla/linux';
import { createDirectory } from '@flotilla/base/test/support/bench';
import { type RegistrySettings, openImageLibrary } from '@flotilla/oci';
import { type LayerEntry, packTar } from './image-bench.ts';

export const signal: AbortSignal = new AbortController().signal;
export const architecture = process.arch === 'x64' ? 'amd64' : process.arch;
export const mediaTypes = {
  index: 'application/vnd.oci.image.index.v1+json',
  manifest: 'application/vnd.oci.image.manifest.v1+json',
  config: 'application/vnd.oci.image.config.v1+json',
  tar: 'application/vnd.oci.image.layer.v1.tar',
  gzip: 'application/vnd.oci.image.layer.v1.tar+gzip',
};

export const sha256 = (bytes: string | Uint8Array): string =>
  `sha256:${createHash('sha256').update(bytes).digest('hex')}`;
export const encodeJson = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));
export const describeBlob = (mediaType: string, bytes: Buffer) => ({
  mediaType,
  digest: sha256(bytes),
  size: bytes.length,
});

/** A fake user namespace that contains only the user who runs the test, and runs commands unchanged. */
export const ownUser: UserNamespace = { id: 'own', hasOtherUsers: false, checkIds() {}, command: (argv) => argv };

export interface ImageOptions {
  /** The layers of the image, each as a list of tar entries or as the bytes of a tar archive. Default: no layers. */
  readonly layers?: readonly (readonly LayerEntry[] | Buffer)[];
  /** The `config` field of the image's config document, such as `{ User: 'web' }`. */
  readonly config?: object;
  /** Additional top-level fields of the image's config document. */
  readonly document?: object;
  readonly gzip?: true;
}

export type TestImage = Awaited<ReturnType<typeof createImage>>;

export async function createImage({ layers: given = [], config: runConfig = {}, document, gzip }: ImageOptions = {}) {
  const tars = await Promise.all(given.map(async (layer) => (Buffer.isBuffer(layer) ? layer : packTar(layer))));
  const layers = gzip ? tars.map((tar) => gzipSync(tar)) : tars;
  const rootfs = { type: 'layers', diff_ids: tars.map(sha256) };
  const config = encodeJson({ os: process.platform, architecture, config: runConfig, rootfs, ...document });
  const manifest = encodeJson({
    schemaVersion: 2,
    config: describeBlob(mediaTypes.config, config),
    layers: layers.map((layer) => describeBlob(gzip ? mediaTypes.gzip : mediaTypes.tar, layer)),
  });
  const size = Buffer.concat([config, ...layers]).length;
  return {
    id: sha256(config),
    digest: sha256(manifest),
    manifest,
    config,
    layers,
    size,
    blobs: [manifest, config, ...layers],
  };
}

/** Returns an image index that lists the given manifest under this machine's platform. */
export function createIndex(manifest: Buffer): Buffer {
  const platform = { os: process.platform, architecture };
  return encodeJson({ schemaVersion: 2, manifests: [{ ...describeBlob(mediaTypes.manifest, manifest), platform }] });
}

/** Creates a clock whose timers fire immediately. The requested delays are recorded in `delays`. */
export function createHurriedClock(): Clock & { readonly delays: number[] } {
  const [clock, delays] = [createManualClock(), [] as number[]];
  const after: Clock['after'] = (ms, callback) => {
    delays.push(ms);
    const immediate = setImmediate(callback);
    return { cancel: () => clearImmediate(immediate) };
  };
  return { ...clock, after, delays };
}

/** Overwrites a file, and keeps its size. */
export function damage(path: string): void {
  writeFileSync(path, Buffer.alloc(statSync(path).size, 1));
}

export function openLibrary(t: Test, options: { readonly clock?: Clock; readonly registries?: RegistrySettings } = {}) {
  const root = createDirectory(t);
  const { clock = createManualClock(), registries } = options;
  const directory = join(root, 'images');
  const library = openImageLibrary({ directory, registries, env: {}, clock });
  t.teardown(() => library.close());
  /**
   * Adds an image to the image store, as if it had been loaded from an archive.
   * @param name a canonical image reference
   */
  const add = async (name: string, image: TestImage): Promise<TestImage> => {
    await Promise.all(image.blobs.map((bytes) => library.store.writeBlob(bytes)));
    await library.store.name({
      name,
      id: image.id,
      manifest: image.digest,
      size: image.size,
      isPulled: false,
      createdAtMs: 1,
    });
    return image;
  };
  const list = (folder: string): readonly string[] => readdirSync(join(directory, folder)).toSorted();
  return { root, directory, library, store: library.store, clock, add, list };
}
