/**
 * Defines an injectable source of randomness. Production code uses the system's secure generator. Tests and simulations
 * use a seeded generator, so that a run can be replayed from its seed.
 */
import { randomBytes, randomInt } from 'node:crypto';

export interface Randomness {
  /** Returns a uniformly distributed number in the range [0, 1). */
  next(): number;
  /** Returns `length` random bytes. */
  bytes(length: number): Uint8Array;
}

/** Cryptographically secure randomness. */
export const systemRandomness: Randomness = {
  // Each call into OpenSSL takes microseconds, so both functions use buffered random bytes. `bytes` uses the pool
  // below, and Node's `randomInt` has an internal buffer.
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

/** Creates a deterministic generator (mulberry32). The same seed gives the same sequence on every machine. */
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
