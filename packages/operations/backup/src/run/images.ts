/** Backs up and restores the container images that are shared with all machines of the cluster, as one OCI archive. */
import { configMaps } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import {
  type ImageLibrary,
  type SharedImage,
  openImageLibrary,
  parseSharedImages,
  sharedImagesMap,
} from '@flotilla/oci';
import { storedImageName } from '@flotilla/oci/shared-images';
import type { Backup } from '../repository/catalog.ts';
import { readBackup } from '../repository/repository.ts';
import type { Restic } from '../repository/restic.ts';
import { type RunContext, confirmCopy, copyToRepository, showProgress } from './copy.ts';
import type { BackupSession, ServerContext } from './session.ts';

async function withLibrary<T>({ state, clock }: ServerContext, use: (library: ImageLibrary) => Promise<T>): Promise<T> {
  const library = openImageLibrary({ directory: state.sharedImages, clock });
  try {
    return await use(library);
  } finally {
    await library.close();
  }
}

async function readImageList({ api, signal }: BackupSession): Promise<readonly SharedImage[]> {
  return parseSharedImages((await unlessNotFound(api.resource(configMaps).get(sharedImagesMap, { signal })))?.data);
}

/** Returns the names of the shared images of which this server has no copy. */
export async function findMissingImages(session: BackupSession): Promise<readonly string[]> {
  const listed = await readImageList(session);
  if (listed.length === 0) return [];
  const records = await withLibrary(session, ({ store }) => Promise.resolve(store.list()));
  return listed.filter(({ digest }) => !records.some(({ manifest }) => manifest === digest)).map(({ name }) => name);
}

/**
 * Backs up the shared images. If this server is missing some images, it backs up the remaining ones and then throws.
 */
export async function backUpImages(context: RunContext): Promise<void> {
  const digests = new Set((await readImageList(context)).map(({ digest }) => digest));
  if (digests.size === 0) return;
  const missing = await findMissingImages(context);
  await withLibrary(context, async (library) => {
    const present = new Map(
      library.store
        .list()
        .filter(({ manifest }) => digests.has(manifest))
        .map((one) => [storedImageName(one.manifest), one]),
    );
    if (present.size === 0) return;
    // An image that was just loaded is stored only under its tag so far, so its digest-based name is added here.
    for (const [name, record] of present) if (!library.find(name)) await library.store.name({ ...record, name });
    const names = [...present.keys()].sort();
    await confirmCopy(context, await copyToRepository(context, { kind: 'images' }, () => library.save(names)));
  });
  if (missing.length > 0)
    throw new OperatingError(
      'IMAGE_NOT_FOUND',
      `${context.server} has no copy of ${missing.join(', ')}: load it again, or remove it with \`flotilla image rm\``,
    );
}

export async function restoreImages(restic: Restic, backup: Backup, context: ServerContext): Promise<void> {
  const archive = showProgress(readBackup(restic, backup), 'restoring the shared images', context);
  const names = await withLibrary(context, (library) => library.load(archive));
  context.report(`restored ${names.length} shared ${names.length === 1 ? 'image' : 'images'}`);
}
