/**
 * Downloads a layer from a registry into the store, resuming after a broken connection or a crash. A layer enters the
 * store only if its digest matches.
 */
import { createHash, type Hash } from 'node:crypto';
import { closeSync, createReadStream, openSync, rmSync, statSync, writeSync } from 'node:fs';
import { type Clock, OperatingError, countSpentBytes, errorCodeOf, errorMessageOf, poll, retry } from '@flotilla/base';
import { draftPath, draftPollMs, isBeingMade, releaseDraft, takeOverDraft } from '../store/drafts.ts';
import { NoSpaceError, checkSpace, spaceGuard } from '../store/free-space.ts';
import type { ImageStore } from '../store/image-store.ts';
import type { Descriptor } from '../format/manifest.ts';
import type { RegistryClient } from './client.ts';
import type { RegistryRequest } from './exchange.ts';

export interface BlobSource {
  readonly registry: RegistryClient;
  readonly request: RegistryRequest;
  readonly clock: Clock;
}

/** The maximum number of consecutive attempts without progress. */
const maxIdleTries = 3;
const firstResumeDelayMs = 250;
/**
 * How long a pull waits for a concurrent download of the same blob before it starts its own. The wait is limited
 * because a hostile registry could claim the digest of a popular layer and then send it one byte at a time.
 */
const sharedWaitMs = 60_000;

/**
 * Downloads a blob into the store, unless the store already has a sound copy.
 * @throws OperatingError `IMAGE_PULL_FAILED` or `REGISTRY_UNAVAILABLE` if the download fails
 */
export async function downloadBlob(store: ImageStore, blob: Descriptor, source: BlobSource): Promise<void> {
  const path = store.blobPath(blob.digest);
  const { signal } = source.request;
  const isStored = async (): Promise<boolean> => (await store.verifiedSizeOf(blob.digest)) === blob.size;
  const isDamaged = store.hasBlob(blob) && !(await isStored());
  const isSettled = (): boolean => !isBeingMade(path) || (!isDamaged && store.hasBlob(blob));
  const polling = { clock: source.clock, signal, interval: draftPollMs, timeoutMs: sharedWaitMs };
  while (!isSettled()) if (!(await poll(isSettled, polling))) break;
  signal.throwIfAborted();
  if (store.hasBlob(blob) && (await isStored())) return;
  const resumed = takeOverDraft(path);
  const draft = resumed ?? draftPath(path);
  const file = openSync(draft, 'a', 0o600);
  const beforeWrite = spaceGuard(store.directory);
  let found: string;
  try {
    const progress = { file, hash: createHash('sha256'), bytes: statSync(draft).size, beforeWrite };
    checkSpace(store.directory, blob.size - progress.bytes);
    for await (const chunk of createReadStream(draft) as AsyncIterable<Buffer>) progress.hash.update(chunk);
    await fetchRest(progress, blob, source);
    found = `sha256:${progress.hash.digest('hex')}`;
  } catch (error) {
    if (error instanceof NoSpaceError) rmSync(draft);
    else releaseDraft(path, draft);
    throw error;
  } finally {
    closeSync(file);
  }
  // Check the size too, because a resumed file from an earlier pull may be longer than this manifest declares.
  if (found === blob.digest && statSync(draft).size === blob.size) return store.addBlob({ path: draft, digest: found });
  rmSync(draft);
  // If a resumed download has the wrong digest, download it again from the start, because a power loss may have damaged
  // the earlier part.
  if (resumed !== undefined) return downloadBlob(store, blob, source);
  throw new OperatingError(
    'IMAGE_PULL_FAILED',
    `a blob of the image is corrupt: expected ${blob.digest}, got ${found}`,
  );
}

interface Progress {
  readonly file: number;
  readonly hash: Hash;
  bytes: number;
  beforeWrite(bytes: number): void;
}

async function fetchRest(progress: Progress, blob: Descriptor, source: BlobSource): Promise<void> {
  const { registry, request, clock } = source;
  const { signal } = request;
  let idleTries = 0;
  const fetchAll = async (): Promise<void> => {
    while (progress.bytes < blob.size) {
      const before = progress.bytes;
      try {
        const { stream, offset } = await registry.blob(request, blob, progress.bytes);
        await append(progress, { stream, offset, size: blob.size });
      } catch (error) {
        if (signal.aborted || error instanceof OperatingError) throw error;
        idleTries = progress.bytes > before ? 0 : idleTries + 1;
        if (idleTries < maxIdleTries) throw error;
        const text = `the connection to the registry broke: ${errorMessageOf(error) || errorCodeOf(error)}`;
        throw new OperatingError('IMAGE_PULL_FAILED', text, { cause: error });
      }
      if (progress.bytes < blob.size) idleTries += 1;
      if (idleTries >= maxIdleTries)
        throw new OperatingError('IMAGE_PULL_FAILED', 'the registry sent a truncated layer');
    }
  };
  const retries = (error: unknown): boolean => !signal.aborted && !(error instanceof OperatingError);
  await retry(fetchAll, { clock, signal, retries, delayAfter: () => firstResumeDelayMs * 2 ** idleTries });
}

interface Part {
  readonly stream: AsyncIterable<Buffer>;
  /** Offset of the stream's first byte in the blob. */
  readonly offset: number;
  /** The size of the whole blob, in bytes. */
  readonly size: number;
}

/**
 * Appends a response body to the partial download. Bytes that the file already has are skipped, in case the registry
 * sends them again.
 */
async function append(progress: Progress, { stream, offset, size }: Part): Promise<void> {
  let position = offset;
  for await (const chunk of stream) {
    const fresh = chunk.subarray(Math.max(0, progress.bytes - position));
    position += chunk.length;
    if (progress.bytes + fresh.length > size) {
      throw new OperatingError('IMAGE_PULL_FAILED', 'the registry sent a layer that is larger than its manifest says');
    }
    progress.beforeWrite(fresh.length);
    writeSync(progress.file, fresh);
    progress.hash.update(fresh);
    progress.bytes += fresh.length;
    countSpentBytes(chunk.length);
  }
}
