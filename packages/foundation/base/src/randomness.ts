/**
 * Randomness as a parameter: the system's in production, a seeded generator wherever a run must be
 * replayed from one integer.
 */
import { randomBytes, randomInt } from 'node:crypto';

export interface Randomness {
  /** Uniform in [0, 1). */
  next(): number;
  /** `length` random bytes. */
  bytes(length: number): Uint8Array;
}

/** Cryptographically secure randomness. */
export const systemRandomness: Randomness = {
  // A call to OpenSSL takes microseconds, so both functions draw from a buffer of random bytes. `randomInt` has its
  // own.
  next: () => randomInt(2 ** 47) / 2 ** 47,
  bytes: (length) => (length > poolBytes ? randomBytes(length) : fromPool(length)),
};

const poolBytes = 4096;
let pool = Buffer.alloc(0);

function fromPool(length: number): Uint8Array {
  if (pool.length < length) pool = randomBytes(poolBytes);
  const bytes = Buffer.from(pool.subarray(0, length));
  pool = pool.subarray(length);
  return bytes;
}

/** A deterministic generator (mulberry32): the same seed gives the same sequence on every machine. */
export function seededRandomness(seed: number): Randomness {
  let state = seed >>> 0;
  const uint32 = (): number => {
    state = (state + 0x6d2b79f5) >>> 0;
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return (mixed ^ (mixed >>> 14)) >>> 0;
  };
  return {
    next: () => uint32() / 2 ** 32,
    bytes(length) {
      const bytes = new Uint8Array(length);
      for (let i = 0; i < length; i++) bytes[i] = uint32() & 0xff;
      return bytes;
    },
  };
}
