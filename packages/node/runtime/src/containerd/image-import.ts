/**
 * Imports shared images, which the cluster's servers offer to all nodes, into containerd. CRI can pull only from
 * registries that containerd's settings trust. So the kubelet downloads and verifies the image in a temporary image
 * store, passes it to `ctr images import`, and then removes it from that store.
 */
import { once } from 'node:events';
import { pipeline } from 'node:stream/promises';
import { type Clock, OperatingError, createLock, errorMessageOf, poll, readTail, unlessAborted } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import type { ImageService, SharedSource } from '@flotilla/cri';
import { formatImageName, openImageLibrary, parseImageName, writeArchive } from '@flotilla/oci';
import { ctrEnvironment } from './ctr.ts';

export interface ImageImportOptions {
  readonly endpoint: string;
  /** The directory in which an image is stored while it is being imported. */
  readonly importDirectory: string;
  readonly clock: Clock;
}

/**
 * Interval and time limit of the polls for an imported image. Polling is needed because containerd's CRI plugin learns
 * of an import asynchronously, through an event.
 */
const listingChecks = { interval: 50, timeoutMs: 30_000 };

/**
 * Wraps an image service so that `pullImage` supports the request's `shared` field, which fetches the image from the
 * cluster's servers.
 */
export function withImageImport(images: ImageService, options: ImageImportOptions): ImageService {
  const { importDirectory: directory, clock } = options;
  const idOf = async (image: string): Promise<string | undefined> =>
    (await images.imageStatus({ image: { image } })).image?.id;
  /** Serializes imports, so that the replicas of a Deployment reuse one import instead of repeating it. */
  const withLock = createLock();
  let last: { readonly reference: string; readonly id: string } | undefined;

  const importImage = async (name: string, shared: SharedSource, signal: AbortSignal): Promise<string> => {
    const reference = `${name}@${shared.digest}`;
    if (last?.reference === reference && last.id === (await idOf(name))) return last.id;
    const library = openImageLibrary({ directory, clock });
    try {
      const id = await library.pull(name, { shared, signal });
      // The image is also imported under its digest, which marks it as pulled. The kubelet may then garbage-collect it
      // once it is off the cluster's list of shared images.
      const byDigest = formatImageName({ ...parseImageName(name), version: { digest: shared.digest } });
      const names = [...new Set([name, byDigest])].map((one) => ({ name: one, digest: shared.digest }));
      await importArchive(writeArchive(library.store, names), { ...options, images, name, id });
      last = { reference, id };
      return id;
    } finally {
      await library.remove(name);
      await library.close();
    }
  };

  return {
    ...images,
    async pullImage(request, { signal = new AbortController().signal } = {}) {
      const { image, shared } = request;
      if (!shared) return images.pullImage(request, { signal });
      const importing = withLock(() => importImage(formatImageName(parseImageName(image.image)), shared, signal));
      return { image_ref: await unlessAborted(importing, signal) };
    },
  };
}

interface ArchiveImport extends ImageImportOptions {
  readonly images: ImageService;
  /** One of the image's names in the archive. It is used to check that the import has finished. */
  readonly name: string;
  readonly id: string;
}

/**
 * Imports an image archive into containerd, and resolves when CRI lists the image.
 * @throws OperatingError `IMAGE_PULL_FAILED` if the import fails or the image does not appear
 */
export async function importArchive(
  archive: AsyncIterable<Buffer>,
  { endpoint, images, name, id, clock }: ArchiveImport,
): Promise<void> {
  await runImport(archive, endpoint);
  const isListed = async (): Promise<boolean> =>
    (await images.imageStatus({ image: { image: name } })).image?.id === id;
  if (!(await poll(isListed, { ...listingChecks, clock })))
    throw new OperatingError('IMAGE_PULL_FAILED', 'containerd does not list the imported image');
}

/**
 * Pipes an image archive into `ctr images import`.
 * @throws OperatingError `IMAGE_PULL_FAILED` if `ctr` fails
 */
async function runImport(archive: AsyncIterable<Buffer>, endpoint: string): Promise<void> {
  const child = spawn('ctr', ['images', 'import', '-'], {
    env: ctrEnvironment(endpoint),
    stdio: ['pipe', 'ignore', 'pipe'],
  });
  const [ending, errors] = await Promise.allSettled([
    once(child, 'close'),
    readTail(child.stderr),
    pipeline(archive, child.stdin),
  ]);
  if (child.exitCode === 0) return;
  const reason =
    ending.status === 'rejected' ? errorMessageOf(ending.reason) : errors.status === 'fulfilled' && errors.value.trim();
  throw new OperatingError(
    'IMAGE_PULL_FAILED',
    `ctr, which comes with containerd, failed to import the image: ${reason}`,
  );
}
