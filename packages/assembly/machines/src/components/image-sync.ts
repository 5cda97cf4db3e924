/**
 * This component keeps a copy of every shared image on this server, so that an image survives the loss of the server on
 * which it was loaded.
 *
 * A copy is deleted only after this process has observed the image's removal from the list of shared images. Absence
 * from the list is not enough, because the store may have been restored to a time before the image was loaded.
 */
import { existsSync } from 'node:fs';
import { type ConfigMap, configMaps } from '@flotilla/api';
import { createInformer, parseResourceVersion } from '@flotilla/api-client';
import {
  type Clock,
  createBackoff,
  createTaskGroup,
  errorMessageOf,
  systemRandomness,
  repeat,
  Wakeup,
} from '@flotilla/base';
import { type Component, adminApi } from '@flotilla/cluster';
import { type ImageServerFiles, readImageServers } from '@flotilla/kubelet/daemon';
import { type SharedImage, parseSharedImages, sharedImagesMap, storedImageName } from '@flotilla/oci/shared-images';

export interface ImageSyncOptions extends ImageServerFiles {
  /** The directory of the image store from which this machine's API server serves the shared images. */
  readonly directory: string;
}

const intervalMs = 600_000;
/**
 * The minimum age at which a stored image may be deleted because it is no longer on the cluster's list of shared
 * images. `flotilla image load` first stores an image and then lists it, and the image must not be deleted between
 * these steps.
 */
const unlistedMs = 600_000;

export const imageSync: Component<ImageSyncOptions> = {
  start(options, context) {
    const [logger, clock] = [context.logger(), context.clock];
    const { namespace, name } = sharedImagesMap;
    const selection = { namespace, fieldSelector: `metadata.name=${name}` };
    const informer = createInformer(adminApi(context), configMaps, { ...selection, clock, logger });
    const wakeup = new Wakeup();
    const { wake } = wakeup;
    const withdrawn = new Set<string>();
    const updated = (old: ConfigMap, current: ConfigMap): void => {
      for (const digest of findWithdrawnDigests(old, current)) withdrawn.add(digest);
      wake();
    };
    informer.onChange({ added: wake, updated, deleted: wake });
    const group = createTaskGroup();
    informer.start(group);
    group.run('image sync', async (signal) => {
      const backoff = createBackoff({ initialMs: 1_000, maxMs: 60_000 }, systemRandomness);
      await informer.waitForSync(signal);
      const round = async () => {
        const listed = parseSharedImages(informer.list()[0]?.data);
        const failures = await syncImages({ listed, withdrawn }, { ...options, clock, signal }).catch(
          (error: unknown) => [errorMessageOf(error)],
        );
        if (signal.aborted) return undefined;
        for (const reason of failures) logger.warn('failed to copy a shared image', { reason });
        if (failures.length === 0) backoff.reset();
        return failures.length === 0 ? undefined : { delayMs: backoff.nextMs() };
      };
      await repeat(round, { clock, signal, periodMs: intervalMs, wakeup });
    });
    return Promise.resolve({ close: () => group.close() });
  },
};

/**
 * Returns the image digests that an update removed from the shared image list. Returns none if the ConfigMap was
 * recreated, or its resourceVersion went backward.
 */
export function findWithdrawnDigests(old: ConfigMap, current: ConfigMap): readonly string[] {
  const revision = ({ metadata }: ConfigMap): number => parseResourceVersion(metadata.resourceVersion);
  if (current.metadata.uid !== old.metadata.uid || revision(current) < revision(old)) return [];
  const digests = ({ data }: ConfigMap): readonly string[] => parseSharedImages(data).map(({ digest }) => digest);
  const remaining = new Set(digests(current));
  return digests(old).filter((digest) => !remaining.has(digest));
}

/**
 * Copies the cluster's shared images (`listed`) to this server, and deletes the images whose digests are no longer
 * shared (`withdrawn`).
 * @returns an error message for each image that could not be copied
 */
export async function syncImages(
  { listed, withdrawn }: { readonly listed: readonly SharedImage[]; readonly withdrawn: Set<string> },
  { directory, clock, signal, ...files }: ImageSyncOptions & { readonly clock: Clock; readonly signal: AbortSignal },
): Promise<readonly string[]> {
  if (listed.length === 0 && !existsSync(directory)) return [];
  const library = (await import('@flotilla/oci')).openImageLibrary({ directory, clock });
  const { store } = library;
  const failures: string[] = [];
  try {
    for (const { name, digest } of listed) {
      const stored = storedImageName(digest);
      if (library.find(stored)) continue;
      const shared = { digest, servers: await readImageServers(files) };
      await library
        .pull(stored, { shared, signal })
        .catch((error: unknown) => failures.push(`${name}: ${errorMessageOf(error)}`));
    }
    const digests = new Set(listed.map(({ digest }) => digest));
    for (const { name, manifest, createdAtMs } of store.list()) {
      const isUnwanted = withdrawn.has(manifest) && !digests.has(manifest);
      if (isUnwanted && clock.wallMs() - createdAtMs > unlistedMs) store.forget(name);
    }
    // Once this server has no copy of an image, the image's digest is dropped from `withdrawn`. That set would
    // otherwise grow with every image that was ever shared.
    const copied = new Set(store.list().map(({ manifest }) => manifest));
    for (const digest of withdrawn) if (!copied.has(digest)) withdrawn.delete(digest);
    await store.sweep();
    return failures;
  } finally {
    await library.close();
  }
}
