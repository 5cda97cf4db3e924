/**
 * Imports image archives, as written by `docker save`, `podman save`, `skopeo copy … oci-archive:` and others. All are
 * tar files of blobs, in which an `index.json` (OCI) or a `manifest.json` (Docker) lists the images.
 */
import { createHash } from 'node:crypto';
import { createReadStream, createWriteStream, mkdirSync, readFileSync, statSync } from 'node:fs';
import { join, posix } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { type Clock, OperatingError, isRecord, errorMessageOf } from '@flotilla/base';
import { identifyChild, removeTree } from '@flotilla/linux';
import { extract } from 'tar-stream';
import { detectLayerMediaType, writeWithBackpressure, readArchive } from './layers/streams.ts';
import { digestOfStream } from './store/blobs.ts';
import { draftPath } from './store/drafts.ts';
import { spaceGuard } from './store/free-space.ts';
import { parseImageConfig } from './format/image-config.ts';
import { formatImageName, parseImageName } from './format/image-name.ts';
import { type ImageRecord, type ImageStore, blobDigestsOf, storedImage } from './store/image-store.ts';
import {
  type Descriptor,
  type Manifest,
  type Platform,
  choosePlatform,
  sha256Digest,
  layerTypes,
  parseJson,
  documentMaxBytes,
  parseManifest,
  unusableImageError,
} from './format/manifest.ts';

/** An image archive, given as the path of a file or a pipe, or as a stream of bytes. */
export type ArchiveSource = string | AsyncIterable<Buffer>;

export interface LoadOptions {
  readonly store: ImageStore;
  readonly platform: Platform;
  /** The name to give the image if the archive itself does not name it. */
  readonly name?: string | undefined;
  readonly clock: Clock;
  readonly signal?: AbortSignal | undefined;
}

interface UnpackedFile {
  readonly path: string;
  readonly digest: string;
}

type Member = UnpackedFile | { readonly link: string };

/** Maps each path in the archive to its file on disk, or to the target of a symbolic link. As in tar, the last one wins. */
type Members = ReadonlyMap<string, Member>;

interface FoundImage {
  readonly manifest: Manifest;
  readonly bytes: Uint8Array;
  /** The digest of the multi-platform index from which the manifest was chosen, if any. */
  readonly index?: string;
  readonly names: readonly string[];
  /** True if the archive has no manifest, so that only the config says what the layers should contain. */
  readonly isGenerated?: true;
}

/**
 * Imports the images of an archive into the store, and returns one record for each image name.
 * @throws OperatingError `IMAGE_ARCHIVE_INVALID` if the archive is malformed; `IMAGE_NAME_INVALID` if an image has no
 *   valid name
 */
export async function loadImages(
  source: ArchiveSource,
  { store, platform, name, clock, signal }: LoadOptions,
): Promise<readonly ImageRecord[]> {
  const file = typeof source === 'string' ? source : 'the input';
  const draft = draftPath(join(store.directory, 'archive'));
  mkdirSync(draft, { mode: 0o700 });
  const holder = { process: identifyChild(process.pid) };
  try {
    const path = await toRegularFile(source, draft, signal);
    const members = await unpackMembers({ path, file }, draft, signal);
    const images = imagesOf(members, platform);
    const files = new Map(
      [...members.values()].flatMap((one) => ('digest' in one ? [[one.digest, one] as const] : [])),
    );
    const release = store.hold({
      holder,
      blobs: [...files.keys(), ...images.map(({ bytes }) => sha256Digest(bytes))],
      layers: [],
    });
    try {
      // Deduplicate by name, because an index lists an image once for each of its names.
      const records = new Map<string, ImageRecord>();
      for (const image of images) {
        const { manifest, bytes, index, names } = image;
        const called = names.length === 0 && name !== undefined ? [name] : names;
        if (called.length === 0)
          throw new OperatingError('IMAGE_NAME_INVALID', `${file} names no image: give it a name`);
        const full = called.map((one) => formatImageName(parseImageName(one)));
        const id = await verifyImage(image, { store, files });
        const size = [manifest.config, ...manifest.layers].reduce((sum, blob) => sum + blob.size, 0);
        const record = {
          id,
          manifest: sha256Digest(bytes),
          index,
          size,
          isPulled: false,
          createdAtMs: clock.wallMs(),
        };
        for (const one of full) records.set(one, { ...record, name: one });
      }
      // A copy that the store already has is replaced, because it may be damaged.
      const needed = new Set(images.flatMap(({ manifest }) => blobDigestsOf(manifest)));
      for (const one of files.values()) if (needed.has(one.digest)) await store.addBlob(one);
      for (const { bytes } of images) await store.writeBlob(bytes);
      for (const record of records.values()) await store.name(record);
      return [...records.values()];
    } finally {
      release();
    }
  } catch (error) {
    if (!(error instanceof OperatingError) || error.code !== 'IMAGE_PULL_FAILED') throw error;
    throw new OperatingError('IMAGE_ARCHIVE_INVALID', `${file}: ${errorMessageOf(error)}`, { cause: error });
  } finally {
    await removeTree(draft);
  }
}

/** Saves a stream or a pipe in `directory`, because detecting the compression reads an archive's first bytes twice. */
async function toRegularFile(source: ArchiveSource, directory: string, signal?: AbortSignal): Promise<string> {
  if (typeof source === 'string') {
    const stats = statSync(source, { throwIfNoEntry: false });
    if (stats?.isCharacterDevice()) throw new OperatingError('IMAGE_ARCHIVE_INVALID', `${source} is a device`);
    if (!stats?.isFIFO()) return source;
  }
  const path = join(directory, 'input');
  const beforeWrite = spaceGuard(directory);
  await pipeline(
    typeof source === 'string' ? createReadStream(source) : source,
    async function* (chunks: AsyncIterable<Buffer>) {
      for await (const chunk of chunks) {
        beforeWrite(chunk.length);
        yield chunk;
      }
    },
    createWriteStream(path, { mode: 0o600 }),
    { signal },
  );
  return path;
}

/** Unpacks the archive's members into numbered files, so that their untrusted names are never used as paths. */
async function unpackMembers(
  { path: from, file }: { readonly path: string; readonly file: string },
  directory: string,
  signal?: AbortSignal,
): Promise<Members> {
  const members = new Map<string, Member>();
  let fileCount = 0;
  const archive = extract();
  const listing = (async () => {
    for await (const entry of archive) {
      const { name, type, linkname } = entry.header;
      const inside = posix.join('/', name).slice(1);
      if (type === 'symlink') members.set(inside, { link: posix.join('/', posix.dirname(inside), linkname).slice(1) });
      if (type === 'link') {
        // A hard link keeps the content that its target has now. For a repeated argument, tar links a path to itself.
        const link = posix.join('/', linkname).slice(1);
        members.set(inside, members.get(link) ?? { link });
      }
      if (type !== 'file') {
        entry.resume();
        continue;
      }
      const path = join(directory, String(fileCount++));
      const hash = createHash('sha256');
      await pipeline(
        Readable.from(entry as AsyncIterable<Buffer>),
        tapInto(hash),
        createWriteStream(path, { mode: 0o600 }),
      );
      members.set(inside, { path, digest: `sha256:${hash.digest('hex')}` });
    }
  })();
  const feeding = (async () => {
    for await (const chunk of readArchive(from)) {
      signal?.throwIfAborted();
      await writeWithBackpressure(archive, chunk);
    }
    archive.end(undefined);
  })();
  try {
    await Promise.all([listing, feeding]);
  } catch (error) {
    signal?.throwIfAborted();
    throw new OperatingError('IMAGE_ARCHIVE_INVALID', `${file} is not an image archive: ${errorMessageOf(error)}`, {
      cause: error,
    });
  }
  return members;
}

function tapInto(hash: { update(chunk: Buffer): unknown }) {
  return async function* (chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    for await (const chunk of chunks) {
      hash.update(chunk);
      yield chunk;
    }
  };
}

function memberAt(members: Members, path: string): UnpackedFile | undefined {
  const member = members.get(posix.join('/', path).slice(1));
  // Follow a link, because older Docker archives store a shared layer once and link to it from other images.
  const target = member && 'link' in member ? members.get(member.link) : member;
  return target && 'path' in target ? target : undefined;
}

function documentAt(members: Members, path: string): Buffer | undefined {
  const member = memberAt(members, path);
  return member && readDocument(member.path, `file "${path}"`);
}

/**
 * Reads a manifest, index or config from a file, after checking that it is within the size limit.
 * @param description names the document in the error message
 */
function readDocument(path: string, description: string): Buffer {
  if (statSync(path).size > documentMaxBytes)
    throw unusableImageError(`its ${description} is larger than ${documentMaxBytes >> 20} MiB`);
  return readFileSync(path);
}

function imagesOf(members: Members, platform: Platform): readonly FoundImage[] {
  const index = documentAt(members, 'index.json');
  if (index) return imagesOfIndex(members, parseManifest(index), platform);
  const manifest = documentAt(members, 'manifest.json');
  if (manifest) return imagesOfDocker(members, manifest);
  throw unusableImageError('it has neither an index.json nor a manifest.json');
}

/**
 * The index annotations that may hold an image's name, in order of preference. Recent versions of `docker save` write
 * both `index.json` and `manifest.json`, and put the full reference in an annotation of the index.
 */
const nameAnnotations = ['io.containerd.image.name', 'org.opencontainers.image.ref.name'];

function imagesOfIndex(
  members: Members,
  index: ReturnType<typeof parseManifest>,
  platform: Platform,
): readonly FoundImage[] {
  if ('config' in index) throw unusableImageError('its index.json is not an image index');
  const byDocker = documentAt(members, 'manifest.json');
  const dockerNames = byDocker
    ? dockerEntries(byDocker).map(({ config, names }) => [memberAt(members, config)?.digest, names] as const)
    : [];
  return index.manifests.map((descriptor) => {
    const image = manifestAt(members, descriptor, platform);
    const [annotated] = nameAnnotations.flatMap((key) => descriptor.annotations[key] ?? []);
    const names = dockerNames.find(([digest]) => digest === image.manifest.config.digest)?.[1];
    // In many archives the index annotation for the image's name holds only a tag, such as `latest`, which is not
    // enough to name an image.
    const isWhole = typeof annotated === 'string' && /[:/]/.test(annotated);
    // Docker's `manifest.json` cannot list a reference by digest, so take such a name from the annotation in
    // `index.json`.
    if (names?.length === 0 && isWhole && annotated.includes('@')) return { ...image, names: [annotated] };
    return { ...image, names: names ?? (isWhole ? [annotated] : []) };
  });
}

function manifestAt(members: Members, descriptor: Descriptor, platform: Platform): Omit<FoundImage, 'names'> {
  const bytes = documentAt(members, `blobs/sha256/${descriptor.digest.slice('sha256:'.length)}`);
  if (!bytes || sha256Digest(bytes) !== descriptor.digest)
    throw unusableImageError(`its manifest ${descriptor.digest} is missing`);
  const manifest = parseManifest(bytes);
  if ('config' in manifest) return { manifest, bytes };
  return { ...manifestAt(members, choosePlatform(manifest, platform), platform), index: descriptor.digest };
}

/**
 * Returns the images of an archive in Docker's own format. That format has no OCI manifest, so one is generated for
 * each image.
 */
function imagesOfDocker(members: Members, document: Uint8Array): readonly FoundImage[] {
  return dockerEntries(document).map(({ config, layers, names }) => {
    const describe = (path: string, mediaType: string) => {
      const member = memberAt(members, path);
      if (!member) throw unusableImageError(`its file "${path}" is missing`);
      return { mediaType, digest: member.digest, size: statSync(member.path).size };
    };
    const manifest = {
      schemaVersion: 2,
      mediaType: 'application/vnd.oci.image.manifest.v1+json',
      config: describe(config, 'application/vnd.oci.image.config.v1+json'),
      layers: layers.map((layer) => describe(layer, layerTypes.plain)),
    };
    const bytes = Buffer.from(JSON.stringify(manifest));
    return { manifest: parseManifest(bytes) as Manifest, bytes, names, isGenerated: true };
  });
}

interface DockerEntry {
  readonly config: string;
  readonly layers: readonly string[];
  readonly names: readonly string[];
}

function dockerEntries(document: Uint8Array): readonly DockerEntry[] {
  const entries = parseJson(document, 'manifest.json');
  const texts = (value: unknown): readonly string[] =>
    Array.isArray(value) ? value.filter((one) => typeof one === 'string') : [];
  return (Array.isArray(entries) ? entries : []).map((entry: unknown) => {
    const { Config: config, Layers: layers, RepoTags: names } = isRecord(entry) ? entry : {};
    if (typeof config !== 'string') throw unusableImageError('its manifest.json names no config');
    return { config, layers: texts(layers), names: texts(names) };
  });
}

interface BlobSources {
  readonly store: ImageStore;
  /** The archive's files, by digest. */
  readonly files: ReadonlyMap<string, UnpackedFile>;
}

/** Checks that an image is complete and consistent, and returns its ID. It changes nothing in the store. */
async function verifyImage({ manifest, isGenerated }: FoundImage, sources: BlobSources): Promise<string> {
  const configPath = await locateBlob(manifest.config, sources);
  const { id, config } = storedImage(manifest, parseImageConfig(readDocument(configPath, 'config')));
  for (const [index, layer] of manifest.layers.entries()) {
    const path = await locateBlob(layer, sources);
    if (!isGenerated) continue;
    const found = detectLayerMediaType(path) === layerTypes.plain ? layer.digest : await diffIdOf(path);
    if (found !== config.diffIds[index])
      throw unusableImageError(`a layer has the digest ${found}, but the image config says ${config.diffIds[index]}`);
  }
  return id;
}

/** Returns the path of a sound copy of a blob. An archive may leave out a blob that the store has. */
async function locateBlob({ digest, size }: Descriptor, { store, files }: BlobSources): Promise<string> {
  const path = files.get(digest)?.path;
  const found = path === undefined ? await store.verifiedSizeOf(digest) : statSync(path).size;
  if (found === undefined) throw unusableImageError(`its blob ${digest} is missing`);
  if (found !== size) throw unusableImageError(`its blob ${digest} has ${found} bytes, but its manifest says ${size}`);
  return path ?? store.blobPath(digest);
}

async function diffIdOf(layer: string): Promise<string> {
  try {
    return await digestOfStream(readArchive(layer));
  } catch (error) {
    throw unusableImageError(`a layer can't be decompressed: ${errorMessageOf(error)}`, error);
  }
}
