/**
 * Writes, verifies and reads snapshot files, as produced by `etcdctl snapshot save` or the Snapshot call. A file
 * consists of the state, zero padding up to a multiple of 512 bytes, and the SHA-256 of both.
 */
import { createHash } from 'node:crypto';
import { createReadStream, existsSync } from 'node:fs';
import { open, stat } from 'node:fs/promises';
import { OperatingError, errorMessageOf, writeFileDurably } from '@flotilla/base';
import {
  type OpenedState,
  type SnapshotSummary,
  convertEtcdSnapshot,
  summarizeSnapshot,
  toEtcdDatabase,
} from '@flotilla/mvcc';

const hashBytes = 32;
const sectorBytes = 512;
const blobBytes = 32 * 1024;

/**
 * Streams a snapshot file of everything that the member has applied. The last blob is the hash. The framing is etcd's,
 * so that `etcdctl snapshot save` accepts it, but the content is in Flotilla's own format.
 */
export async function* snapshotBlobs({
  state,
  store,
}: OpenedState): AsyncGenerator<{ readonly blob: Uint8Array; readonly remainingBytes: number }, void> {
  await state.reached(store.revision);
  const exported = state.exportSnapshot();
  const paddingBytes = (sectorBytes - (exported.sizeBytes % sectorBytes)) % sectorBytes;
  let remainingBytes = exported.sizeBytes + paddingBytes;
  const hash = createHash('sha256');
  try {
    for await (const blob of blobsOf(exported.chunks, paddingBytes)) {
      hash.update(blob);
      remainingBytes -= blob.length;
      yield { blob, remainingBytes };
    }
  } finally {
    await exported.close();
  }
  yield { blob: hash.digest(), remainingBytes: 0 };
}

async function* blobsOf(chunks: AsyncIterable<Uint8Array>, paddingBytes: number): AsyncGenerator<Uint8Array, void> {
  for await (const chunk of chunks) {
    for (let at = 0; at < chunk.length; at += blobBytes) yield chunk.subarray(at, at + blobBytes);
  }
  if (paddingBytes > 0) yield new Uint8Array(paddingBytes);
}

export interface SnapshotFileStatus extends SnapshotSummary {
  /** Size of the snapshot file in bytes, excluding the trailing hash. */
  readonly sizeBytes: number;
}

/** Reads the summary of a snapshot file. @throws OperatingError `SNAPSHOT_DAMAGED` if it is not a complete snapshot. */
export async function snapshotStatus(file: string): Promise<SnapshotFileStatus> {
  const sizeBytes = await checkSnapshotFile(file);
  return { ...(await summarizeSnapshot(snapshotContent(file, sizeBytes))), sizeBytes };
}

/**
 * Converts the snapshot `file` to one that `etcdutl snapshot restore` accepts, and returns its revision.
 * @throws OperatingError `SNAPSHOT_DAMAGED` if `file` is not a complete snapshot, or `FILE_EXISTS` if `output` exists.
 */
export async function convertSnapshotForEtcd({
  file,
  output,
}: {
  readonly file: string;
  readonly output: string;
}): Promise<number> {
  if (existsSync(output)) throw new OperatingError('FILE_EXISTS', `${output} exists already: name a new file`);
  const contentBytes = await checkSnapshotFile(file);
  const { revision, chunks } = await toEtcdDatabase(() => snapshotContent(file, contentBytes));
  await writeFileDurably(output, withHash(chunks), { temporary: `${output}.part` });
  return revision;
}

async function* withHash(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array, void> {
  const hash = createHash('sha256');
  for await (const chunk of chunks) {
    hash.update(chunk);
    yield chunk;
  }
  yield hash.digest();
}

/**
 * Yields the state in a snapshot file that `checkSnapshotFile` has verified. A snapshot taken from etcd is converted to
 * Flotilla's format.
 */
export async function* snapshotContent(file: string, contentBytes: number): AsyncGenerator<Uint8Array, void> {
  const handle = await open(file);
  try {
    yield* (await convertEtcdSnapshot(handle)) ?? hashedBytes(file, contentBytes);
  } finally {
    await handle.close();
  }
}

function hashedBytes(file: string, contentBytes: number): AsyncIterable<Uint8Array> {
  return createReadStream(file, { end: contentBytes - 1 });
}

/**
 * Verifies the SHA-256 at the end of a snapshot file, and returns the file's length without that hash.
 * @throws OperatingError `SNAPSHOT_DAMAGED` if the file is unreadable, or its size or hash is wrong.
 */
export async function checkSnapshotFile(file: string): Promise<number> {
  const size = await sizeOf(file);
  const contentBytes = size - hashBytes;
  if (contentBytes <= 0 || contentBytes % sectorBytes !== 0) throw damaged(file, 'its size is invalid for a snapshot');
  const hash = createHash('sha256');
  for await (const chunk of hashedBytes(file, contentBytes)) hash.update(chunk);
  const expected: Buffer[] = [];
  for await (const chunk of createReadStream(file, { start: contentBytes })) expected.push(chunk as Buffer);
  if (!hash.digest().equals(Buffer.concat(expected))) throw damaged(file, 'checksum mismatch');
  return contentBytes;
}

async function sizeOf(file: string): Promise<number> {
  try {
    return (await stat(file)).size;
  } catch (error) {
    throw new OperatingError('SNAPSHOT_DAMAGED', `${file} can't be read: ${errorMessageOf(error)}`, { cause: error });
  }
}

function damaged(file: string, reason: string): OperatingError {
  return new OperatingError('SNAPSHOT_DAMAGED', `${file} was rejected: ${reason}. Save the snapshot again`);
}
