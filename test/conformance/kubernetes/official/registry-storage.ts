/** Writes images straight into the storage directory of `docker-registry`, which is much faster than pushing them. */
import { createHash } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** A file that is addressed by its digest: an uncompressed layer, an image's config or a manifest. */
export interface Blob {
  readonly digest: string;
  readonly bytes: Buffer;
}

export interface Image {
  readonly layers: readonly Blob[];
  /** The `config` field of the image's config document, such as `{ User: '1234' }`. */
  readonly config: object;
}

/** The documents and layers of one image. */
export interface PackedImage {
  readonly manifest: Blob;
  readonly blobs: readonly Blob[];
}

export const toBlob = (bytes: Buffer): Blob => ({
  digest: `sha256:${createHash('sha256').update(bytes).digest('hex')}`,
  bytes,
});

const mediaType = (name: string): string => `application/vnd.oci.image.${name}`;
const jsonBlob = (value: object): Blob => toBlob(Buffer.from(JSON.stringify(value)));
const describe = (type: string, { digest, bytes }: Blob) => ({
  mediaType: mediaType(type),
  digest,
  size: bytes.length,
});

/** Builds an image's documents. `name` goes into its config, so that each tag has an image ID of its own. */
export function packImage(name: string, { layers, config }: Image): PackedImage {
  const document = jsonBlob({
    architecture: process.arch === 'x64' ? 'amd64' : process.arch,
    os: 'linux',
    author: name,
    config: { Env: ['PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'], ...config },
    rootfs: { type: 'layers', diff_ids: layers.map(({ digest }) => digest) },
  });
  const manifest = jsonBlob({
    schemaVersion: 2,
    mediaType: mediaType('manifest.v1+json'),
    config: describe('config.v1+json', document),
    layers: layers.map((layer) => describe('layer.v1.tar', layer)),
  });
  return { manifest, blobs: [document, ...layers] };
}

/** Returns the path of a blob below a registry's directory of blobs. */
export function blobPath({ digest }: Blob): string {
  const hex = digest.slice('sha256:'.length);
  return `sha256/${hex.slice(0, 2)}/${hex}/data`;
}

/** Stores images, which are keyed by `REPOSITORY:TAG`. */
export function writeStorage(directory: string, images: ReadonlyMap<string, Image>): void {
  const files = new Map<string, Buffer | string>();
  for (const [name, image] of images) {
    const [repository, tag] = name.split(':');
    const { manifest, blobs } = packImage(name, image);
    const link = (place: string, { digest }: Blob) => files.set(`repositories/${repository}/${place}/link`, digest);
    for (const blob of [manifest, ...blobs]) files.set(`blobs/${blobPath(blob)}`, blob.bytes);
    for (const blob of blobs) link(`_layers/${blob.digest.replace(':', '/')}`, blob);
    link(`_manifests/revisions/${manifest.digest.replace(':', '/')}`, manifest);
    link(`_manifests/tags/${tag}/current`, manifest);
  }
  for (const [name, content] of files) {
    const path = join(directory, 'docker/registry/v2', name);
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(path, content);
  }
}
