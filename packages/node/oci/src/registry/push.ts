/** Pushes an image from the store to its registry. Layers that are stored uncompressed are gzipped for the push. */
import { createHash } from 'node:crypto';
import { createReadStream, createWriteStream, readFileSync, rmSync } from 'node:fs';
import { pipeline } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import { isRecord } from '@flotilla/base';
import { type Descriptor, sha256Digest, layerTypes, manifestTypes, parseDocument } from '../format/manifest.ts';
import { detectLayerMediaType } from '../layers/streams.ts';
import { draftPath } from '../store/drafts.ts';
import type { ImageStore, StoredImage } from '../store/image-store.ts';
import type { RegistryClient } from './client.ts';
import type { RegistryRequest } from './exchange.ts';

export interface PushRequest extends RegistryRequest {
  readonly tag: string;
  /** Called with one progress line for each blob. */
  readonly report: (line: string) => void;
}

export interface PushOptions {
  readonly store: ImageStore;
  readonly registry: RegistryClient;
  readonly image: StoredImage;
  /** Digest of the image's manifest in the store. */
  readonly digest: string;
}

/**
 * Pushes an image, and returns the digest of the pushed manifest.
 * @throws OperatingError `IMAGE_PUSH_FAILED` or `REGISTRY_UNAVAILABLE` if the push fails
 */
export async function pushImage(
  { store, registry, image, digest }: PushOptions,
  request: PushRequest,
): Promise<string> {
  const { config, layers } = image.manifest;
  const stored = readFileSync(store.blobPath(digest));
  const document = parseDocument(stored, 'manifest');
  const compressed = new Map<number, object>();
  const send = async (blob: Pick<Descriptor, 'digest' | 'size'>, path: string): Promise<void> => {
    const wasSent = await registry.putBlob(request, blob, () => createReadStream(path));
    request.report(`${blob.digest.slice(7, 19)}: ${wasSent ? 'pushed' : 'already exists'}`);
  };
  for (const [index, layer] of layers.entries()) {
    const path = store.blobPath(layer.digest);
    if (layer.mediaType !== layerTypes.plain || detectLayerMediaType(path) !== layerTypes.plain) {
      await send(layer, path);
      continue;
    }
    const draft = draftPath(path);
    try {
      const blob = await compress(path, draft, request.signal);
      await send(blob, draft);
      compressed.set(index, blob);
    } finally {
      rmSync(draft, { force: true });
    }
  }
  await send(config, store.blobPath(config.digest));
  const described = (document['layers'] as readonly unknown[]).map((layer, index) => ({
    ...(isRecord(layer) && layer),
    ...compressed.get(index),
  }));
  // If no layer was compressed, push the stored manifest byte for byte, so that its digest stays the same.
  const bytes = compressed.size === 0 ? stored : Buffer.from(JSON.stringify({ ...document, layers: described }));
  const mediaType = typeof document['mediaType'] === 'string' ? document['mediaType'] : manifestTypes[0];
  await registry.putManifest(request, request.tag, { mediaType, bytes });
  return sha256Digest(bytes);
}

async function compress(from: string, to: string, signal: AbortSignal) {
  const [hash, gzip, file] = [createHash('sha256'), createGzip(), createWriteStream(to, { mode: 0o600 })];
  const written = pipeline(createReadStream(from), gzip, file, { signal });
  gzip.on('data', (chunk: Buffer) => hash.update(chunk));
  await written;
  return { mediaType: layerTypes.gzip, digest: `sha256:${hash.digest('hex')}`, size: file.bytesWritten };
}
