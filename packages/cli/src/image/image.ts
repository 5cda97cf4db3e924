/**
 * Implements the subcommands of `flotilla image`, which list and change the images in this machine's image store. On a
 * server, they also manage the images that are shared with all machines of the cluster.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { Readable, addAbortSignal } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { OperatingError, errorCodeOf, systemClock, textTable, writeOutputFile } from '@flotilla/base';
import { isServer } from '@flotilla/cluster';
import type * as machine from '@flotilla/machines';
import {
  type SharedImage,
  credentialsFor,
  findSharedImage,
  formatImageName,
  defaultImageDirectory,
  type ImageLibrary,
  openImageLibrary,
  readDockerLogin,
  withLoginProblem,
  parseImageName,
  readRegistrySettings,
  writeArchive,
} from '@flotilla/oci';
import {
  type ClusterChoice,
  chooseMachine,
  refuseIfMachineIsHidden,
  runningClusters,
} from '../cluster-choice/choose-cluster.ts';

export interface ImageFlags extends ClusterChoice {
  readonly imageDir?: string;
  readonly registries?: string | undefined;
}

/** The dependencies of an image command. */
export type ImageContext = Pick<MachineContext, 'env' | 'signal' | 'waits' | 'report'>;

type MachineContext = Parameters<typeof machine.shareImages>[0];

/**
 * Lazily loads the code for multi-machine clusters. Only servers need it, and loading it takes longer than a fully
 * cached image build.
 */
const loadMachine = () => import('@flotilla/machines');

const shareImages: typeof machine.shareImages = async (...args) => (await loadMachine()).shareImages(...args);

async function sharedBy(server: MachineContext | undefined): Promise<readonly SharedImage[]> {
  return server ? (await loadMachine()).listSharedImages(server) : [];
}

/**
 * Returns the machine context if this machine is a server set up with `flotilla init` or `join`. Returns undefined on
 * other machines, and if `--image-dir` is given.
 */
export function findServerContext(flags: ImageFlags, context: ImageContext): MachineContext | undefined {
  if (flags.imageDir !== undefined) return undefined;
  refuseIfMachineIsHidden(flags);
  const state = chooseMachine(flags);
  return state && isServer(state) ? { ...context, state, clock: systemClock } : undefined;
}

export async function listImages(flags: ImageFlags, context: ImageContext): Promise<string> {
  const server = findServerContext(flags, context);
  const shared = await sharedBy(server);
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
      return [image.name, shortId(image.id), formatMegabytes(image.size), ...answers];
    });
  return textTable([['IMAGE', 'ID', 'SIZE', 'IN USE', ...(server ? ['SHARED'] : [])], ...rows]);
}

/**
 * Loads the images of an archive into the image store and, on a server, shares them with all machines. Returns one line
 * of output per image.
 */
export async function loadArchive(
  flags: ImageFlags & { readonly name?: string },
  file: string,
  context: ImageContext,
): Promise<readonly string[]> {
  const server = findServerContext(flags, context);
  if (file === '-' && process.stdin.isTTY)
    throw new OperatingError('INVALID_OPTIONS', 'pipe an archive into this command');
  const source = file === '-' ? process.stdin : file;
  if (server) return (await shareImages(server, source, flags.name)).map((name) => `loaded ${name} for all machines`);
  const where = isWorker(flags) ? ' for this machine only; load it on a server to share it with all machines' : '';
  return (await withImages(flags, ({ load }) => load(source, flags.name, context.signal))).map(
    (name) => `loaded ${name}${where}`,
  );
}

function isWorker(flags: ImageFlags): boolean {
  return flags.imageDir === undefined && chooseMachine(flags) !== undefined;
}

/**
 * If this machine is a server, shares the named images from its image store with all machines. Returns one line of
 * output per image, with its name and the machines that can use it.
 */
export async function publishImages(
  flags: ImageFlags,
  context: ImageContext,
  { library, names }: { readonly library: ImageLibrary; readonly names: readonly string[] },
): Promise<readonly string[]> {
  const server = findServerContext(flags, context);
  if (server) return (await shareImages(server, library.save(names))).map((name) => `${name} for all machines`);
  return names.map((name) =>
    isWorker(flags) ? `${name} for this machine only; run this on a server to share it with all machines` : name,
  );
}

/**
 * On a server, copies the cluster's shared image with this name into the machine's own image store. Returns false if no
 * such image is shared.
 */
export async function adoptShared(server: MachineContext | undefined, library: ImageLibrary, image: string) {
  if (!server) return false;
  const name = formatImageName(parseImageName(image));
  const shared = findSharedImage(await sharedBy(server), name);
  if (shared && library.find(name)?.image.id !== shared.id) {
    const { store } = openImageLibrary({ directory: server.state.sharedImages, clock: systemClock });
    await library.load(writeArchive(store, [{ name, digest: shared.digest }]));
  }
  return shared !== undefined;
}

/**
 * Gives an image another name, and returns the lines to print. If the image is shared with all machines, the new name
 * is shared too.
 */
export function tagImage(
  flags: ImageFlags,
  { image, name }: { readonly image: string; readonly name: string },
  context: ImageContext,
): Promise<readonly string[]> {
  return withImages(flags, async (library) => {
    const isShared = await adoptShared(findServerContext(flags, context), library, image);
    const names = [await library.tag(image, name)];
    return isShared ? publishImages(flags, context, { library, names }) : names;
  });
}

export function saveImages(
  flags: ImageFlags & { readonly output?: string },
  images: readonly string[],
  context: ImageContext,
): Promise<void> {
  const { output = '-' } = flags;
  const { signal } = context;
  return withImages(flags, async (library) => {
    if (output === '-' && process.stdout.isTTY)
      throw new OperatingError(
        'INVALID_OPTIONS',
        'refusing to write an archive to a terminal: give -o FILE, or redirect it',
      );
    for (const image of images) await adoptShared(findServerContext(flags, context), library, image);
    const archive = library.save(images);
    if (output === '-') await pipeline(archive, process.stdout, { signal });
    else await writeOutputFile(output, addAbortSignal(signal, Readable.from(archive)));
  });
}

/** Pushes an image to its registry, and returns the digest that the image has there. */
export function pushImage(flags: ImageFlags, image: string, context: ImageContext): Promise<string> {
  return withImages(withRegistries(flags, context), async (library) => {
    await adoptShared(findServerContext(flags, context), library, image);
    return withLogin(image, (auth) => library.push(image, { auth, signal: context.signal, report: context.report }));
  });
}

/** Calls a registry with the credential that `docker login` saved for the image, if there is one. */
export async function withLogin<T>(
  image: string,
  call: (auth: ReturnType<typeof credentialsFor>[number] | undefined) => Promise<T>,
): Promise<T> {
  const name = parseImageName(image);
  const login = await readDockerLogin(name.host);
  try {
    return await call(credentialsFor(name, [login.credentials])[0]);
  } catch (error) {
    throw withLoginProblem(error, login);
  }
}

/** Returns the ID and the digest that an image has in its registry. */
export function locateImage(
  flags: ImageFlags,
  name: string,
  context: ImageContext,
): ReturnType<ImageLibrary['locate']> {
  return withImages(withRegistries(flags, context), ({ locate }) =>
    withLogin(name, (auth) => locate(name, { auth, signal: context.signal })),
  );
}

export function pullImage(flags: ImageFlags, name: string, context: ImageContext): Promise<string> {
  return withImages(withRegistries(flags, context), async ({ pull }) =>
    shortId(await withLogin(name, (auth) => pull(name, { auth, signal: context.signal }))),
  );
}

/**
 * Returns the flags with a default for `--registries`: the registries file of the running cluster, so that the command
 * accesses registries in the same way as the cluster's nodes.
 */
export function withRegistries(flags: ImageFlags, { env }: ImageContext): ImageFlags {
  if ((flags.registries ?? flags.imageDir) !== undefined) return flags;
  const clusters = runningClusters({ ...flags, env });
  return { ...flags, registries: clusters.find(({ cluster }) => cluster === (flags.cluster ?? cluster))?.registries };
}

/**
 * Removes the named images or tags. On a server, it also stops sharing them with the cluster's other machines.
 * @param context has `isUnused` if the caller has just removed the images' containers, whose pins last a moment longer
 * @throws OperatingError `IMAGE_NOT_FOUND` if any name is unknown; nothing is removed in that case
 */
export async function removeImages(
  flags: ImageFlags,
  names: readonly string[],
  context: ImageContext & { readonly isUnused?: boolean },
): Promise<void> {
  const server = findServerContext(flags, context);
  const shared = await sharedBy(server);
  const sharedAs = (name: string) => shared.filter((one) => one.name === formatImageName(parseImageName(name)));
  await withImages(flags, async ({ find, list, removeTag }) => {
    const missing = names.filter((name) => !find(name) && sharedAs(name).length === 0);
    if (missing.length > 0) throw new OperatingError('IMAGE_NOT_FOUND', `there is no image ${missing.join(', ')}`);
    if (server)
      await (
        await loadMachine()
      ).unshareImages(
        server,
        names.flatMap(sharedAs).map(({ name }) => name),
      );
    for (const name of names) {
      if (!context.isUnused && list().some(({ id, pinned }) => pinned && id === find(name)?.image.id))
        context.report(`WARNING: containers use ${name}; new containers will have to pull it`);
      await removeTag(name);
    }
  });
}

/** Returns the ID of a stored image. Unlike `withImages`, it does not create a missing store. */
export async function findImageId(flags: ImageFlags, image: string): Promise<string | undefined> {
  if (!existsSync(join(flags.imageDir ?? defaultImageDirectory(), 'names'))) return undefined;
  return withImages(flags, ({ find }) => Promise.resolve(find(image)?.image.id));
}

export async function withImages<T>(
  { imageDir, registries }: ImageFlags,
  use: (library: ImageLibrary) => Promise<T>,
): Promise<T> {
  const directory = imageDir ?? defaultImageDirectory();
  const library = openImageLibrary({ directory, registries: readRegistrySettings(registries), clock: systemClock });
  try {
    return await use(library);
  } catch (error) {
    // Wrap system errors without adding text, because Node's message already names the file.
    if (errorCodeOf(error) === undefined || error instanceof OperatingError) throw error;
    throw new OperatingError('IMAGES_UNUSABLE', (error as Error).message, { cause: error });
  } finally {
    await library.close();
  }
}

function shortId(id: string): string {
  return id.replace(/^sha256:/, '').slice(0, 12);
}

export function formatMegabytes(bytes: number): string {
  return `${(bytes / 1e6).toFixed(1)} MB`;
}
