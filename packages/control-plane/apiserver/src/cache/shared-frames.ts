/**
 * Encodes a change once for all watchers that want it in the same form. A frame is kept only until the watchers that wait now have had
 * their turn: the cache never holds an object twice.
 */
import type { Version } from './version.ts';
import { queueWake } from './wake-queue.ts';

/** Replaced and not cleared, for the reason given at `InFlightMap`. */
let frames = new Map<Version, Map<string, Buffer>>();

/** @param form names everything but the version that the frame depends on. */
export function sharedFrame(version: Version, form: string, encode: () => Buffer): Buffer {
  const forms = frames.get(version) ?? new Map<string, Buffer>();
  const known = forms.get(form);
  if (known) return known;
  const frame = encode();
  if (frames.size === 0) queueWake(() => (frames = new Map()));
  frames.set(version, forms.set(form, frame));
  return frame;
}
