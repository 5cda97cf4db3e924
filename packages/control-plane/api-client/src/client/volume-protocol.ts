/**
 * The protocol of a kubelet's `POST /volumes/OPERATION`, which clients reach through the API server's `nodes/proxy`.
 *
 * A response is a sequence of frames. Each frame has a one-byte type, a four-byte length, and its content. The last
 * frame is a result or an error. A response that lacks such a final frame was truncated, even if a proxy ended the HTTP
 * stream cleanly.
 */
import type { TrashRecord } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';

/**
 * Maps each volume operation to the type of its result. An operation takes its parameters from the URL query. The
 * parameter `directory` names one of the node's volume directories.
 */
export interface VolumeAnswers {
  /**
   * Lists the volume directories that exist on the node. `spareBytes` and `spareInodes` can be used before the disk
   * reaches an eviction threshold, without purging the trash. Each is absent if the file system reports no limit.
   */
  readonly list: {
    readonly path: string;
    readonly directories: readonly string[];
    readonly spareBytes?: number | undefined;
    readonly spareInodes?: number | undefined;
    /** How long the node keeps a directory in the trash. Absent before version 0.3.0. */
    readonly trashMs?: number;
  };
  /**
   * Reports the size of each volume directory, and the directories whose pods are stopped because they filled the disk.
   * A size that takes more than 2 s to measure comes from an earlier call, or is absent.
   */
  readonly usage: { readonly bytes: Readonly<Record<string, number>>; readonly suspended: readonly string[] };
  /** Measures the disk usage of `directory`. */
  readonly measure: { readonly bytes: number; readonly inodes: number; readonly hasFiles: boolean };
  /**
   * Lists the uids of the pods on this node that may be using the PersistentVolumeClaim named by the parameters
   * `namespace` and `claim`.
   */
  readonly users: { readonly podUids: readonly string[] };
  /**
   * Sends `directory`, or its `subdirectory`, as a tar archive in data frames. The pods that write to a whole directory
   * are frozen for a moment. `changes` is empty if the archive is the state of one instant, and says why not otherwise.
   */
  readonly read: {
    readonly sha256: string;
    readonly changes: string;
    /** The reason why a freeze could not make the archive consistent. It never names a file. */
    readonly whyLive?: string;
    /** True if the kubelet would try harder in a second read. */
    readonly isWorthRepeating?: boolean;
    /** A top-level entry of the volume that `subdirectory` lacks, or has with another owner. */
    readonly unmatchedName?: string;
    readonly whyNotRestorable?: string;
    /** The disk space that the files take, in whole blocks, and their inodes. Only Linux reports it. */
    readonly footprint?: { readonly bytes: number; readonly inodes: number } | undefined;
  };
  /** Returns a text that changes whenever the metadata of a file in `directory` does. */
  readonly fingerprint: { readonly fingerprint: string };
  /** Computes a checksum of the files in `directory`. The checksum does not depend on the type of file system. */
  readonly checksum: { readonly sha256: string };
  /**
   * Uploads the piece of a tar archive that begins at byte `offset`. The archive is for a `directory` that does not
   * exist yet.
   */
  readonly write: Record<string, never>;
  /**
   * Completes the upload of an archive whose checksum is `sha256`. `directory` appears only when all its files are on
   * disk.
   *
   * The optional parameter `verify` is the result of `checksum` for the source directory. If it is given, the extracted
   * files must have the same checksum and all their extended attributes. If it is not, `lostAttributes` describes the
   * attributes that could not be set.
   */
  readonly finish: { readonly hasFiles: boolean; readonly lostAttributes: string };
  /** Moves `directory` to the trash. The request's body is its `TrashRecord`. */
  readonly discard: Record<string, never>;
  /** Lists the trash, oldest first. Times are in milliseconds since the epoch. */
  readonly trash: {
    readonly entries: readonly {
      readonly directory: string;
      readonly trashedAtMs: number;
      readonly expiresAtMs: number;
      /** Absent if the disk was too full to write it. */
      readonly record?: TrashRecord | undefined;
    }[];
  };
  /** Renames the directory `source`, which may be in the trash, to a `directory` that does not exist yet. */
  readonly recover: Record<string, never>;
  /** Deletes `directory` for good, or the partial upload for that directory. */
  readonly remove: Record<string, never>;
}

/**
 * The maximum size of one piece of an uploaded archive. Archives are split because servers limit how long one request
 * may take to arrive.
 */
export const maxPieceBytes = 2 * 2 ** 20;

const frameTypes = ['keepalive', 'data', 'result', 'error'] as const;
const headerBytes = 5;
const maxFrameBytes = 16 * 2 ** 20;

export interface VolumeFrame {
  readonly type: (typeof frameTypes)[number];
  /** The frame's payload. It is JSON in a `result` frame, and the error message in an `error` frame. */
  readonly content: Buffer;
}

export function encodeVolumeFrame({ type, content }: VolumeFrame): Buffer {
  const header = Buffer.alloc(headerBytes);
  header.writeUInt8(frameTypes.indexOf(type));
  header.writeUInt32BE(content.length, 1);
  return Buffer.concat([header, content]);
}

/**
 * Decodes a byte stream into frames, and yields each frame when it is complete.
 * @throws OperatingError `VOLUME_TRANSFER_FAILED` if a frame has an unknown type or is too large
 */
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
