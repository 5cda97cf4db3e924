/**
 * Computes the `pod-template-hash` label of a Deployment's ReplicaSets. Equal templates have equal hashes regardless of
 * key order. The hash differs from the one Kubernetes computes from the Go structs, but nothing depends on the exact
 * value.
 */
import { isRecord, stringifyExactJson } from '@flotilla/base';
import type { PodTemplateSpec } from '../object.ts';
import { safeEncoded } from '../random-name.ts';

const fnvOffset = 0x811c9dc5;
const fnvPrime = 0x01000193;

function fnv1a(text: string): number {
  let hash = fnvOffset;
  for (const byte of Buffer.from(text)) hash = Math.imul(hash ^ byte, fnvPrime);
  return hash >>> 0;
}

/** Serializes a value as JSON with sorted keys. Undefined fields are omitted. */
export function stableJson(value: unknown): string {
  return stringifyExactJson(value, (_key, inner: unknown) => {
    if (!isRecord(inner)) return inner;
    return Object.fromEntries(Object.entries(inner).sort(([a], [b]) => (a < b ? -1 : 1)));
  });
}

/**
 * Returns the hash of a pod template.
 * @param collisionCount the Deployment's `status.collisionCount`, which is incremented after a hash collision to get a
 *   different hash.
 */
export function podTemplateHash(template: PodTemplateSpec, collisionCount = 0): string {
  return safeEncoded(String(fnv1a(`${stableJson(template)}#${collisionCount}`)));
}
