/**
 * The build cache, which is stored in the `build` directory of the image store:
 *
 *     steps/<key>.json        the layer that a step produced, keyed by the hash of all its inputs
 *     listings/<digest>.json  the entries of a layer
 *     mounts/<hash>/          the directories of `RUN --mount=type=cache`
 *     scratch-draft-…/        the temporary files of one build
 *
 * The layers themselves are blobs in the image store. The cache does not protect them from garbage collection: a step
 * whose layer was collected runs again. Each build removes the cache entries that have not been used for 30 days.
 */
import { createHash, randomUUID } from 'node:crypto';
import { createWriteStream, mkdirSync, readdirSync, realpathSync, rmSync, statSync, utimesSync } from 'node:fs';
import { join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { isRecord, tolerate } from '@flotilla/base';
import { identifyChild, readJson, removeTree } from '@flotilla/linux';
import { type Descriptor, layerTypes } from '../../format/manifest.ts';
import { draftPath, hasWriter, isLivingDraft, writeDurably } from '../../store/drafts.ts';
import { spaceGuard } from '../../store/free-space.ts';
import type { ImageStore } from '../../store/image-store.ts';
import { type ListedEntry, type Listing, listArchive } from '../files/archives.ts';

export interface Layer extends Pick<Descriptor, 'mediaType' | 'digest' | 'size'> {
  readonly diffId: string;
}

export interface StepResult {
  /** The layer that the step produced. Absent if the step changed no file. */
  readonly layer?: Layer | undefined;
  /** The time at which the step ran, in RFC 3339 format. */
  readonly created: string;
}

/**
 * One build's handle on the build cache. The layers that it returns are protected from garbage collection until it is
 * closed.
 */
export interface BuildCache {
  find(key: string): Promise<StepResult | undefined>;
  record(key: string, result: StepResult): Promise<void>;
  /** Writes a layer to the image store. Returns undefined, and stores nothing, if the input is empty. */
  writeLayer(chunks: AsyncIterable<Buffer>): Promise<Layer | undefined>;
  listingOf(layer: Layer): Promise<Listing>;
  hold(needs: { readonly blobs?: readonly string[]; readonly layers?: readonly string[] }): void;
  mountDirectory(id: unknown): string;
  /** Creates a temporary directory, which is removed when the build ends. */
  newScratch(): string;
  close(): Promise<void>;
}

/**
 * The cache format version, which is part of every key. Increment it when a code change makes the same inputs produce a
 * different layer or listing.
 */
const formatVersion = 4;

const parts = ['steps', 'listings', 'mounts'];
const maxUnusedMs = 30 * 24 * 3_600_000;

export function hashCacheKey(inputs: Iterable<unknown>): string {
  const hash = createHash('sha256').update(String(formatVersion));
  for (const input of inputs) hash.update(`\n${JSON.stringify(input)}`);
  return hash.digest('hex');
}

function directoryOf(store: ImageStore): string {
  const directory = join(realpathSync(store.directory), 'build');
  for (const name of parts) mkdirSync(join(directory, name), { recursive: true, mode: 0o700 });
  return directory;
}

export function openBuildCache(store: ImageStore): BuildCache {
  const directory = directoryOf(store);
  const scratch = draftPath(join(directory, 'scratch'));
  const holder = { process: identifyChild(process.pid) };
  const releases: (() => void)[] = [];
  const hold: BuildCache['hold'] = ({ blobs = [], layers = [] }) =>
    void releases.push(store.hold({ holder, blobs, layers }));
  const stepPath = (key: string): string => join(directory, 'steps', `${key}.json`);
  const newScratch = (): string => {
    const path = join(scratch, randomUUID());
    mkdirSync(path, { recursive: true, mode: 0o700 });
    return path;
  };
  return {
    hold,
    newScratch,
    async find(key) {
      const result = readJson(markUsed(stepPath(key)), isStepResult);
      if (!result?.layer) return result;
      hold({ blobs: [result.layer.digest] });
      return (await store.verifiedSizeOf(result.layer.digest)) === result.layer.size ? result : undefined;
    },
    record: (key, result) => writeDurably(stepPath(key), JSON.stringify(result)),
    async writeLayer(chunks) {
      const draft = join(newScratch(), 'layer');
      const { digest, size } = await writeFile(draft, chunks);
      if (size === 0) return undefined;
      hold({ blobs: [digest] });
      await store.addBlob({ path: draft, digest });
      // The layer is stored uncompressed, because compressing it would take longer than most steps. `push` compresses
      // it.
      return { mediaType: layerTypes.plain, digest, size, diffId: digest };
    },
    async listingOf({ digest }) {
      const [archive, path] = [store.blobPath(digest), join(directory, 'listings', `${hashCacheKey([digest])}.json`)];
      const known = readJson(markUsed(path), (value): value is ListedEntry[] => Array.isArray(value));
      if (known) return { archive, entries: known };
      const entries = [];
      for await (const entry of listArchive(archive)) entries.push(entry);
      await writeDurably(path, JSON.stringify(entries));
      return { archive, entries };
    },
    mountDirectory: (id) => markUsed(join(directory, 'mounts', hashCacheKey([id]))),
    async close() {
      for (const release of releases) release();
      await removeTree(scratch);
      await removeAbandoned(directory, isLivingDraft);
      await removeUnused(directoryOf(store));
    },
  };
}

/** Writes a new file, and returns its digest and size. Throws if the file would fill the disk. */
export async function writeFile(path: string, chunks: AsyncIterable<Buffer>) {
  const [hash, beforeWrite] = [createHash('sha256'), spaceGuard(join(path, '..'))];
  let size = 0;
  async function* counted(): AsyncGenerator<Buffer> {
    for await (const chunk of chunks) {
      beforeWrite(chunk.length);
      hash.update(chunk);
      size += chunk.length;
      yield chunk;
    }
  }
  await pipeline(counted(), createWriteStream(path, { mode: 0o600, highWaterMark: 1 << 20 }));
  return { digest: `sha256:${hash.digest('hex')}`, size };
}

/** Marks a cache entry as recently used by updating its modification time, if the entry exists. Returns `path`. */
function markUsed(path: string): string {
  tolerate(['ENOENT'], () => utimesSync(path, new Date(), new Date()));
  return path;
}

async function removeUnused(directory: string): Promise<void> {
  for (const path of parts.flatMap((part) =>
    readdirSync(join(directory, part)).map((name) => join(directory, part, name)),
  )) {
    const usedMs = statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? Infinity;
    if (Date.now() - usedMs > maxUnusedMs) await removeTree(path);
  }
}

/** Removes the scratch directories that killed builds have left behind. */
async function removeAbandoned(directory: string, isKept: (draft: string) => boolean): Promise<void> {
  const drafts = readdirSync(directory).filter((name) => name.startsWith('scratch-'));
  for (const name of drafts) if (!isKept(join(directory, name))) await removeTree(join(directory, name));
}

/** Empties the cache, and removes the layers that no image and no container needs. */
export async function pruneBuildCache(store: ImageStore): Promise<void> {
  const directory = directoryOf(store);
  for (const name of ['steps', 'listings']) {
    const files = readdirSync(join(directory, name)).filter((file) => file.endsWith('.json'));
    for (const file of files) rmSync(join(directory, name, file), { force: true });
  }
  await removeTree(join(directory, 'mounts'));
  await removeAbandoned(directory, hasWriter);
  await store.sweep();
}

function isStepResult(value: unknown): value is StepResult {
  return isRecord(value) && typeof value['created'] === 'string';
}
