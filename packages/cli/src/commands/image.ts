/** The commands of `flotilla image`: they list and change the images of this machine, and on a server the cluster's shared ones. */
import { OperatingError, codeOf, systemClock } from '@flotilla/base';
import { isServer, listSharedImages, shareImages, unshareImages } from '@flotilla/cluster/machine';
import {
  type SharedImage,
  credentialsFor,
  formatImageName,
  defaultImageDirectory,
  type ImageLibrary,
  openImageLibrary,
  ownCredentials,
  parseImageName,
  readRegistrySettings,
} from '@flotilla/oci';
import { textTable } from '../terminal/text-table.ts';
import { type ClusterChoice, chooseMachine, refuseIfMachineIsHidden } from './choose-cluster.ts';

export interface ImageFlags extends ClusterChoice {
  readonly imageDir?: string;
  readonly registries?: string;
}

/** The dependencies of an image command. */
export type ImageContext = Pick<MachineContext, 'env' | 'signal' | 'report'>;

type MachineContext = Parameters<typeof shareImages>[0];

/** Defined on a server of `flotilla init` or `join`, unless the flags name a store. */
function serverOf(flags: ImageFlags, context: ImageContext): MachineContext | undefined {
  if (flags.imageDir !== undefined) return undefined;
  refuseIfMachineIsHidden(flags);
  const state = chooseMachine(flags);
  return state && isServer(state) ? { ...context, state, clock: systemClock } : undefined;
}

export async function listImages(flags: ImageFlags, context: ImageContext): Promise<string> {
  const server = serverOf(flags, context);
  const shared = server ? await listSharedImages(server) : [];
  const local = await withImages(flags, ({ list }) => Promise.resolve(list()));
  const own = local.flatMap(({ repo_tags: tags, repo_digests: digests, ...image }) =>
    // An image without a tag is listed by its digest.
    (tags.length > 0 ? tags : digests).map((name) => ({ ...image, name })),
  );
  const isShared = ({ name, id }: Pick<SharedImage, 'name' | 'id'>) =>
    shared.some((one) => one.name === name && one.id === id);
  const rows = [...shared, ...own.filter((one) => !isShared(one))]
    .sort((a, b) => a.name.localeCompare(b.name))
    .map((image) => {
      const isUsed = local.some(({ id, pinned }) => pinned && id === image.id);
      const answers = [isUsed, ...(server ? [isShared(image)] : [])].map((answer) => (answer ? 'yes' : 'no'));
      return [image.name, shortId(image.id), megabytes(image.size), ...answers];
    });
  return textTable([['IMAGE', 'ID', 'SIZE', 'IN USE', ...(server ? ['SHARED'] : [])], ...rows]);
}

/** Returns a line for each image in the file. */
export async function loadArchive(
  flags: ImageFlags & { readonly name?: string },
  file: string,
  context: ImageContext,
): Promise<readonly string[]> {
  const server = serverOf(flags, context);
  if (server) return (await shareImages(server, file, flags.name)).map((name) => `loaded ${name} for all machines`);
  const isWorker = flags.imageDir === undefined && chooseMachine(flags) !== undefined;
  const where = isWorker ? ' for this machine only; load it on a server for all' : '';
  return (await withImages(flags, ({ load }) => load(file, flags.name))).map((name) => `loaded ${name}${where}`);
}

/** Uses the credentials that `docker login` saved, if they are for the image's registry. */
export function pullImage(flags: ImageFlags, name: string, signal: AbortSignal): Promise<string> {
  return withImages(flags, async ({ pull }) => {
    const [auth] = credentialsFor(parseImageName(name), [ownCredentials()]);
    return shortId(await pull(name, { auth, signal }));
  });
}

/** @throws OperatingError `IMAGE_NOT_FOUND`, and then removes none */
export async function removeImages(flags: ImageFlags, names: readonly string[], context: ImageContext): Promise<void> {
  const server = serverOf(flags, context);
  const shared = server ? await listSharedImages(server) : [];
  const sharedAs = (name: string) => shared.filter((one) => one.name === formatImageName(parseImageName(name)));
  await withImages(flags, async ({ find, remove }) => {
    const missing = names.filter((name) => !find(name) && sharedAs(name).length === 0);
    if (missing.length > 0) throw new OperatingError('IMAGE_NOT_FOUND', `there is no image ${missing.join(', ')}`);
    if (server)
      await unshareImages(
        server,
        names.flatMap(sharedAs).map(({ name }) => name),
      );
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
