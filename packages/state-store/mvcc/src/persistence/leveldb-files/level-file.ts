/** A LevelDB file that has been read into memory, and the codecs for verifying and decompressing it. */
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
 * The codecs that LevelDB's files use: CRC-32C and Snappy. They are loaded only if there are files to check, so that a
 * new member starts faster.
 */
interface Codecs {
  /** Returns true if `masked` is LevelDB's masked CRC-32C of the bytes. */
  matches(bytes: Uint8Array, masked: number): boolean;
  /**
   * Decompresses a Snappy block.
   * @throws Error if the input is not valid Snappy data
   */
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

/**
 * Reverses LevelDB's masking of a checksum. LevelDB masks checksums because a CRC over bytes that contain their own CRC
 * is weak.
 */
function unmasked(masked: number): number {
  const rotated = (masked - mask) | 0;
  return (rotated >>> 17) | (rotated << 15);
}
