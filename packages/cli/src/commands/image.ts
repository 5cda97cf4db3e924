/** The commands of `flotilla image`: they list and change the images that the nodes of this machine share. */
import { OperatingError, codeOf, systemClock } from '@flotilla/base';
import {
  credentialsFor,
  defaultImageDirectory,
  type ImageLibrary,
  openImageLibrary,
  ownCredentials,
  parseImageName,
  readRegistrySettings,
} from '@flotilla/oci';
import { textTable } from '../terminal/text-table.ts';

export interface ImageFlags {
  readonly imageDir?: string;
  readonly registries?: string;
}

export async function listImages(flags: ImageFlags): Promise<string> {
  const rows = await withImages(flags, ({ list }) => {
    const images = list().flatMap(({ id, repo_tags: tags, repo_digests: digests, size, pinned }) =>
      // An image without a tag is listed by its digest.
      (tags.length > 0 ? tags : digests).map((name) => [name, shortId(id), megabytes(size), pinned ? 'yes' : 'no']),
    );
    return Promise.resolve(images.sort(([a = ''], [b = '']) => a.localeCompare(b)));
  });
  return textTable([['IMAGE', 'ID', 'SIZE', 'IN USE'], ...rows]);
}

/** Returns the names of the images in the file. */
export function loadArchive(flags: ImageFlags & { readonly name?: string }, file: string): Promise<readonly string[]> {
  return withImages(flags, ({ load }) => load(file, flags.name));
}

/** Uses the credentials that `docker login` saved, if they are for the image's registry. */
export function pullImage(flags: ImageFlags, name: string, signal: AbortSignal): Promise<string> {
  return withImages(flags, async ({ pull }) => {
    const [auth] = credentialsFor(parseImageName(name), [ownCredentials()]);
    return shortId(await pull(name, { auth, signal }));
  });
}

/** @throws OperatingError `IMAGE_NOT_FOUND`, and then removes none */
export function removeImages(flags: ImageFlags, names: readonly string[]): Promise<void> {
  return withImages(flags, async ({ find, remove }) => {
    const missing = names.filter((name) => !find(name));
    if (missing.length > 0) throw new OperatingError('IMAGE_NOT_FOUND', `there is no image ${missing.join(', ')}`);
    for (const name of names) await remove(name);
  });
}

async function withImages<T>(
  { imageDir, registries }: ImageFlags,
  use: (library: ImageLibrary) => Promise<T>,
): Promise<T> {
  const directory = imageDir ?? defaultImageDirectory();
  const library = openImageLibrary({ directory, registries: readRegistrySettings(registries), clock: systemClock });
  try {
    return await use(library);
  } catch (error) {
    // Node's own message names the file, which is enough.
    if (codeOf(error) === undefined || error instanceof OperatingError) throw error;
    throw new OperatingError('IMAGES_UNUSABLE', (error as Error).message, { cause: error });
  } finally {
    await library.close();
  }
}

function shortId(id: string): string {
  return id.replace(/^sha256:/, '').slice(0, 12);
}

function megabytes(bytes: number): string {
  return `${(bytes / 1e6).toFixed(1)} MB`;
}
