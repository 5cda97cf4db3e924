/**
 * The `pod-template-hash` label of a Deployment's ReplicaSets. Equal templates have equal hashes regardless of key
 * order. The value differs from Kubernetes', which hashes Go's in-memory form; nothing depends on it.
 */
import { isRecord } from '@flotilla/base';
import type { PodTemplateSpec } from '../object.ts';
import { safeEncoded } from '../random-name.ts';

const fnvOffset = 0x811c9dc5;
const fnvPrime = 0x01000193;

function fnv1a(text: string): number {
  let hash = fnvOffset;
  for (const byte of Buffer.from(text)) hash = Math.imul(hash ^ byte, fnvPrime);
  return hash >>> 0;
}

/** JSON with sorted keys; what is undefined is left out. */
export function stableJson(value: unknown): string {
  return JSON.stringify(value, (_key, inner: unknown) => {
    if (!isRecord(inner)) return inner;
    return Object.fromEntries(Object.entries(inner).sort(([a], [b]) => (a < b ? -1 : 1)));
  });
}

/** `collisionCount` is the Deployment's, which is incremented on a hash collision. */
export function podTemplateHash(template: PodTemplateSpec, collisionCount = 0): string {
  return safeEncoded(String(fnv1a(`${stableJson(template)}#${collisionCount}`)));
}
