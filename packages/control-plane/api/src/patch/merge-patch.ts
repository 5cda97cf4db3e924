/**
 * Implements JSON merge patch (RFC 7386): objects are merged key by key, null removes a key, and any other value
 * replaces the old value.
 */
import { isRecord } from '@flotilla/base';

/** Returns the patched value without mutating `target`. As in Kubernetes, null fields are also dropped from the items of lists. */
export function applyMergePatch(target: unknown, patch: unknown): unknown {
  if (Array.isArray(patch)) return patch.map((item) => applyMergePatch(undefined, item));
  if (!isRecord(patch)) return patch;
  if (!isRecord(target) && Object.keys(patch).length === 0) return patch;
  const merged = new Map(isRecord(target) ? Object.entries(target) : []);
  for (const [key, value] of Object.entries(patch)) {
    if (value === null) merged.delete(key);
    else merged.set(key, applyMergePatch(merged.get(key), value));
  }
  return Object.fromEntries(merged);
}
