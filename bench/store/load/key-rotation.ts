/**
 * Continuously rewrites the key inside a request body file, so that h2load, which rereads the file for each request,
 * sends different keys.
 */
import { closeSync, openSync, writeSync } from 'node:fs';
import { findKeyOffsets } from './messages.ts';

/** The prefix of the keys that the loads use. Each key is this prefix followed by six digits. */
export const keyPrefix = 'bench/k/';
export const keyPrefixEnd = 'bench/k0';
/** The default number of distinct keys in a load. */
export const keySpace = 10_000;

export function keyAt(index: number): string {
  return `${keyPrefix}${String(index).padStart(6, '0')}`;
}

/**
 * The step from one key index to the next. It is a prime, so that every key is visited and consecutive keys are far
 * apart.
 */
const stride = 7_919;
const periodMs = 1;

interface Rotation {
  /** The content of the request file: a gRPC frame that contains the key `keyAt(0)`. */
  readonly frame: Buffer;
  readonly keyCount: number;
}

/**
 * Starts overwriting the key in the file, in place, with a different key every `periodMs`.
 * @returns a function that stops the rotation
 */
export function rotateKeys(file: string, { frame, keyCount }: Rotation): () => void {
  const offsets = findKeyOffsets(frame, keyAt(0)).map((offset) => offset + keyPrefix.length);
  const descriptor = openSync(file, 'r+');
  let index = 0;
  const timer = setInterval(() => {
    index = (index + stride) % keyCount;
    const digits = String(index).padStart(6, '0');
    for (const offset of offsets) writeSync(descriptor, digits, offset);
  }, periodMs);
  return () => {
    clearInterval(timer);
    closeSync(descriptor);
  };
}
