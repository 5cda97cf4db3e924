/** Scores a node by how much of its storage a pod's unbound PVCs would use. */
import { storageClassNameOf } from '@flotilla/api';
import { type ShapePoint, type Use, shapeScore } from '../node-resources/scoring-strategy.ts';
import { type VolumeChoice, bytesIn, requestedBytes } from './node-volumes.ts';

/** Kubernetes' default, which prefers the node on which most is left. */
export const defaultShape: readonly ShapePoint[] = [
  { utilization: 0, score: 10 },
  { utilization: 100, score: 0 },
];

/** Returns the mean score of the StorageClasses. New volumes count only if no existing volume was chosen. */
export function capacityScore(choices: readonly VolumeChoice[], shape: readonly ShapePoint[]): number {
  const bindsAny = choices.some(({ type }) => type === 'bind');
  const uses = new Map<string, Use>();
  for (const choice of choices) {
    const name = storageClassNameOf(choice.claim);
    const { used = 0, allocatable = 0 } = uses.get(name) ?? {};
    const total = used + requestedBytes(choice.claim);
    if (choice.type === 'bind') {
      uses.set(name, { used: total, allocatable: allocatable + bytesIn(choice.volume.spec.capacity) });
    } else if (!bindsAny && choice.capacity !== undefined) {
      uses.set(name, { used: total, allocatable: choice.capacity });
    }
  }
  const sum = [...uses.values()].reduce((score, use) => score + shapeScore(shape, use), 0);
  return uses.size === 0 ? 0 : Math.round(sum / uses.size);
}
