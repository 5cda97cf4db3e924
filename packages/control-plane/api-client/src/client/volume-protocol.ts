/**
 * The protocol of a kubelet's `POST /volumes/OPERATION`, which clients reach through the API server's `nodes/proxy`.
 *
 * A response is a sequence of frames, each with one byte for its type, four for its length, and its content. The last frame is a
 * result or an error. A response without one was cut off, even if a proxy has ended it cleanly.
 */
import { OperatingError } from '@flotilla/base';

/** The result of each operation. Parameters are in the query; `directory` is the name of a directory among the node's volumes. */
export interface VolumeAnswers {
  /** The directories that the node has. */
  readonly list: { readonly path: string; readonly directories: readonly string[] };
  /** The disk usage of `directory`. */
  readonly measure: { readonly bytes: number; readonly hasFiles: boolean };
  /** The uids of the pods that may be using the claim `namespace`/`claim` on this node. */
  readonly users: { readonly podUids: readonly string[] };
  /** Sends `directory`, or its `subdirectory`, as a tar archive in data frames. `changes` describes the files that changed while they were read. */
  readonly read: { readonly sha256: string; readonly changes: string };
  /** A checksum of the files of `directory`, which does not depend on the file system. */
  readonly checksum: { readonly sha256: string };
  /** Takes the piece of a tar archive that begins at `offset`, for a `directory` that does not exist yet. */
  readonly write: Record<string, never>;
  /**
   * Ends an archive whose checksum is `sha256`. Once its files are on the disk, `directory` exists. With `verify`, the result
   * of `checksum` for the original, the files must give the same result and have all their extended attributes. Otherwise
   * `lostAttributes` describes the attributes that could not be set.
   */
  readonly finish: { readonly hasFiles: boolean; readonly lostAttributes: string };
  /** Deletes `directory`, or what has been written for it. */
  readonly remove: Record<string, never>;
}

/** An archive is uploaded in pieces of at most this size, because servers limit the time that one request may take to arrive. */
export const maxPieceBytes = 2 * 2 ** 20;

const frameTypes = ['keepalive', 'data', 'result', 'error'] as const;
const headerBytes = 5;
const maxFrameBytes = 16 * 2 ** 20;

export interface VolumeFrame {
  readonly type: (typeof frameTypes)[number];
  /** JSON for a result, and a message for an error. */
  readonly content: Buffer;
}

export function encodeVolumeFrame({ type, content }: VolumeFrame): Buffer {
  const header = Buffer.alloc(headerBytes);
  header.writeUInt8(frameTypes.indexOf(type));
  header.writeUInt32BE(content.length, 1);
  return Buffer.concat([header, content]);
}

/** Yields the complete frames. @throws OperatingError `VOLUME_TRANSFER_FAILED` for bytes that are no frame */
export async function* decodeVolumeFrames(chunks: AsyncIterable<Buffer>): AsyncGenerator<VolumeFrame, void> {
  let pending: Buffer = Buffer.alloc(0);
  for await (const chunk of chunks) {
    pending = pending.length === 0 ? chunk : Buffer.concat([pending, chunk]);
    while (pending.length >= headerBytes) {
      const [type, length] = [frameTypes[pending.readUInt8()], pending.readUInt32BE(1)];
      if (type === undefined || length > maxFrameBytes)
        throw new OperatingError('VOLUME_TRANSFER_FAILED', 'the response is malformed');
      if (pending.length < headerBytes + length) break;
      yield { type, content: pending.subarray(headerBytes, headerBytes + length) };
      pending = pending.subarray(headerBytes + length);
    }
  }
}
