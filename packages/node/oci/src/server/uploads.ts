/**
 * Tracks the blob uploads of pushes in progress. No image references these blobs yet, so they are explicitly protected
 * from the store's garbage collector.
 */
import { type Hash, createHash, randomUUID } from 'node:crypto';
import { createWriteStream, rmSync } from 'node:fs';
import { pipeline } from 'node:stream/promises';
import type { Clock, Timer } from '@flotilla/base';
import { identifyChild } from '@flotilla/linux';
import { draftPath } from '../store/drafts.ts';
import { spaceGuard } from '../store/free-space.ts';
import type { ImageStore } from '../store/image-store.ts';
import { RegistryError } from './registry-error.ts';

/** The registry's uploads in progress. All methods report errors by throwing RegistryError. */
export interface Uploads {
  /** Starts a new upload and returns its ID. */
  begin(): string;
  sizeOf(id: string): number;
  /**
   * Appends a chunk to an upload. A failed write cancels the upload. If `digest` is given, this is the last chunk, and
   * the blob is verified and moved into the store.
   */
  append(id: string, chunk: AsyncIterable<Buffer>, digest?: string): Promise<void>;
  cancel(id: string): void;
  /**
   * Protects a blob that is about to be written from garbage collection, until `release` is called or the push is
   * considered abandoned.
   */
  hold(digest: string): void;
  /**
   * If the store has a sound copy of the blob, protects it from garbage collection and returns its size. Returns
   * undefined otherwise, so that a push replaces a damaged copy.
   */
  holdIfPresent(digest: string): Promise<number | undefined>;
  release(digest: string): void;
  close(): void;
}

interface Upload {
  readonly draft: string;
  readonly hash: Hash;
  readonly expiry: Timer;
  size: number;
  isBusy: boolean;
}

const abandonedAfterMs = 3_600_000;
const maxUploads = 1_000;

export function createUploads(store: ImageStore, clock: Clock): Uploads {
  const uploads = new Map<string, Upload>();
  const holds = new Map<string, { readonly expiry: Timer; readonly release: () => void }>();
  const holder = { process: identifyChild(process.pid) };
  const guard = spaceGuard(store.directory);

  function find(id: string): Upload {
    const upload = uploads.get(id);
    if (!upload) throw new RegistryError('BLOB_UPLOAD_UNKNOWN', `there is no upload ${id}`);
    return upload;
  }

  function cancel(id: string): void {
    const { expiry, draft } = find(id);
    uploads.delete(id);
    expiry.cancel();
    rmSync(draft, { force: true });
  }

  function release(digest: string): void {
    holds.get(digest)?.expiry.cancel();
    holds.get(digest)?.release();
    holds.delete(digest);
  }

  function hold(digest: string): void {
    if (!/^sha256:[0-9a-f]{64}$/.test(digest))
      throw new RegistryError('DIGEST_INVALID', `"${digest}" is not a sha256 digest`);
    const held = holds.get(digest);
    held?.expiry.cancel();
    holds.set(digest, {
      release: held?.release ?? store.hold({ holder, blobs: [digest], layers: [] }),
      expiry: clock.after(abandonedAfterMs, () => release(digest)),
    });
  }

  async function holdIfPresent(digest: string): Promise<number | undefined> {
    const wasHeld = holds.has(digest);
    // Protect the blob from garbage collection before checking that it exists. Otherwise the garbage collector could
    // delete the blob after the check.
    hold(digest);
    const own = holds.get(digest);
    const size = await store.verifiedSizeOf(digest);
    // An upload of this blob may have renewed the hold meanwhile.
    if (size === undefined && !wasHeld && holds.get(digest) === own) release(digest);
    return size;
  }

  async function* counted(upload: Upload, chunk: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    for await (const bytes of chunk) {
      guard(bytes.length);
      upload.hash.update(bytes);
      upload.size += bytes.length;
      yield bytes;
    }
  }

  async function commit({ draft, hash }: Upload, digest: string): Promise<void> {
    const actual = `sha256:${hash.digest('hex')}`;
    if (actual !== digest) throw new RegistryError('DIGEST_INVALID', `the blob's digest is ${actual}, not "${digest}"`);
    hold(digest);
    await store.addBlob({ path: draft, digest });
  }

  return {
    begin() {
      if (uploads.size >= maxUploads) throw new RegistryError('TOOMANYREQUESTS', 'too many uploads are in progress');
      const id = randomUUID();
      const expiry = clock.after(abandonedAfterMs, () => cancel(id));
      const draft = draftPath(store.blobPath('upload'));
      uploads.set(id, { draft, hash: createHash('sha256'), expiry, size: 0, isBusy: false });
      return id;
    },
    sizeOf: (id) => find(id).size,
    async append(id, chunk, digest) {
      const upload = find(id);
      if (upload.isBusy) throw new RegistryError('BLOB_UPLOAD_INVALID', 'another chunk is being uploaded');
      upload.isBusy = true;
      try {
        await pipeline(counted(upload, chunk), createWriteStream(upload.draft, { flags: 'a', mode: 0o600 }));
        if (digest === undefined) upload.isBusy = false;
        else await commit(upload, digest);
      } finally {
        if (upload.isBusy && uploads.has(id)) cancel(id);
      }
    },
    cancel,
    hold,
    holdIfPresent,
    release,
    close() {
      for (const id of uploads.keys()) cancel(id);
      for (const digest of holds.keys()) release(digest);
    },
  };
}
