/**
 * Writes images from the image store as an OCI archive that also has Docker's `manifest.json`, as `docker save` does.
 */
import { createReadStream, readFileSync } from 'node:fs';
import { OperatingError } from '@flotilla/base';
import { type Descriptor, manifestTypes, parseDocument } from './format/manifest.ts';
import { blockBytes, formatHeader, newHeader, blockPadding, tarTypes } from './layers/tar.ts';
import { type ImageStore, checkLayers } from './store/image-store.ts';

export interface ArchivedImage {
  /** The image's canonical reference, such as `docker.io/library/nginx:latest`. */
  readonly name: string;
  /** The digest of the image's manifest. */
  readonly digest: string;
}

export async function* writeArchive(store: ImageStore, images: readonly ArchivedImage[]): AsyncGenerator<Buffer> {
  const found = images.map(({ name, digest }) => {
    const stored = store.read(digest);
    if (!stored) throw new OperatingError('IMAGE_NOT_FOUND', `there is no image ${name}`);
    const bytes = readFileSync(store.blobPath(digest));
    const { mediaType = manifestTypes[0] } = parseDocument(bytes, 'manifest');
    const descriptor = { mediaType, digest, size: bytes.length, annotations: { 'io.containerd.image.name': name } };
    return { name, descriptor, ...stored.manifest };
  });
  for (const image of found) await checkLayers(store, image.name, image);
  const documents = {
    'oci-layout': { imageLayoutVersion: '1.0.0' },
    'index.json': { schemaVersion: 2, manifests: found.map(({ descriptor }) => descriptor) },
    'manifest.json': [...new Map(found.map((image) => [image.config.digest, image])).values()].map(
      ({ config, layers }) => ({
        Config: pathOf(config),
        RepoTags: found.flatMap((one) =>
          one.config.digest === config.digest && !one.name.includes('@') ? one.name : [],
        ),
        Layers: layers.map(pathOf),
      }),
    ),
  };
  for (const [path, document] of Object.entries(documents)) {
    const content = Buffer.from(JSON.stringify(document));
    yield* member(path, content.length, [content]);
  }
  const blobs = found.flatMap(({ descriptor, config, layers }) => [descriptor, config, ...layers]);
  for (const blob of new Map(blobs.map((one) => [one.digest, one])).values()) {
    yield* member(pathOf(blob), blob.size, createReadStream(store.blobPath(blob.digest)));
  }
  yield Buffer.alloc(2 * blockBytes);
}

function pathOf({ digest }: Pick<Descriptor, 'digest'>): string {
  return `blobs/${digest.replace(':', '/')}`;
}

async function* member(
  path: string,
  size: number,
  content: Iterable<Buffer> | AsyncIterable<Buffer>,
): AsyncGenerator<Buffer> {
  yield formatHeader({ ...newHeader(tarTypes.file, path, { mode: 0o644, uid: 0, gid: 0, mtime: 0 }), size });
  yield* content;
  yield blockPadding(size);
}
