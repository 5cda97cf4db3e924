/** Writes an image of the store as an OCI archive, which `ctr images import` reads. */
import { createReadStream, readFileSync } from 'node:fs';
import { type Descriptor, manifestTypes, parseDocument } from './format/manifest.ts';
import { blockBytes, formatHeader, newHeader, padding, tarTypes } from './layers/tar.ts';
import type { ImageStore } from './store/image-store.ts';

interface ArchivedImage {
  /** The canonical reference. */
  readonly name: string;
  /** Digest of the manifest. */
  readonly digest: string;
  /** The config and the layers. */
  readonly blobs: readonly Descriptor[];
}

export async function* writeArchive(store: ImageStore, { name, digest, blobs }: ArchivedImage): AsyncGenerator<Buffer> {
  const bytes = readFileSync(store.blobPath(digest));
  const { mediaType = manifestTypes[0] } = parseDocument(bytes, 'manifest');
  const manifest = { mediaType, digest, size: bytes.length, annotations: { 'io.containerd.image.name': name } };
  const documents = {
    'oci-layout': { imageLayoutVersion: '1.0.0' },
    'index.json': { schemaVersion: 2, manifests: [manifest] },
  };
  for (const [path, document] of Object.entries(documents)) {
    const content = Buffer.from(JSON.stringify(document));
    yield* member(path, content.length, [content]);
  }
  for (const [one, size] of new Map([manifest, ...blobs].map((blob) => [blob.digest, blob.size]))) {
    yield* member(`blobs/${one.replace(':', '/')}`, size, createReadStream(store.blobPath(one)));
  }
  yield Buffer.alloc(2 * blockBytes);
}

async function* member(
  path: string,
  size: number,
  content: Iterable<Buffer> | AsyncIterable<Buffer>,
): AsyncGenerator<Buffer> {
  yield formatHeader({ ...newHeader(tarTypes.file, path, { mode: 0o644, uid: 0, gid: 0, mtime: 0 }), size });
  yield* content;
  yield padding(size);
}
