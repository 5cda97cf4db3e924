/** A file of LevelDB's, read whole. */
import { stateDamaged } from '../format/rows.ts';

export interface LevelFile {
  readonly path: string;
  readonly bytes: Buffer;
  readonly codecs: Codecs;
}

export function damagedAt({ path }: LevelFile, offset: number, reason: string): Error {
  return stateDamaged(`${path}, offset ${offset}: ${reason}`);
}

/**
 * The codecs of LevelDB's files: CRC-32C and Snappy. Loaded only when there are files, so that the start of a fresh
 * member does not pay for it.
 */
interface Codecs {
  /** Whether `masked` is the masked checksum of these bytes. */
  matches(bytes: Uint8Array, masked: number): boolean;
  /** @throws Error when it was not compressed by Snappy */
  uncompress(compressed: Uint8Array): Uint8Array;
}

const mask = 0xa282ead8;

export async function loadCodecs(): Promise<Codecs> {
  const [{ default: crc32c }, { default: snappy }] = await Promise.all([
    import('crc-32/crc32c.js'),
    import('snappyjs'),
  ]);
  return {
    matches: (bytes, masked) => crc32c.buf(bytes) === unmasked(masked),
    uncompress: (compressed) => snappy.uncompress(compressed),
  };
}

/** LevelDB stores checksums masked, because a CRC over bytes that contain their own CRC is weak. */
function unmasked(masked: number): number {
  const rotated = (masked - mask) | 0;
  return (rotated >>> 17) | (rotated << 15);
}
