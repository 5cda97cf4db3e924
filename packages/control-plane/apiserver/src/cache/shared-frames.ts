/**
 * Encodes a watch event once for all watchers that request the same encoding. An encoded frame is kept only until the
 * currently waiting watchers have been served, so that the cache does not retain a second copy of each object.
 */
import type { Version } from './version.ts';
import { queueWake } from '../request/scheduler.ts';

/**
 * The encoded frames, by object version and encoding. The map is replaced instead of cleared, because V8 can keep the
 * removed entries of a long-lived Map in memory (see `InFlightMap`).
 */
let frames = new Map<Version, Map<string, Buffer>>();

/**
 * Returns the encoded frame for an object version, calling `encode` only if no other watcher has encoded it yet.
 * @param form a key that identifies everything other than the object version that affects the encoding.
 */
export function sharedFrame(version: Version, form: string, encode: () => Buffer): Buffer {
  const forms = frames.get(version) ?? new Map<string, Buffer>();
  const known = forms.get(form);
  if (known) return known;
  const frame = encode();
  if (frames.size === 0) queueWake(() => (frames = new Map()));
  frames.set(version, forms.set(form, frame));
  return frame;
}
