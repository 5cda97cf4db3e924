/** Reads a pod's phase. */
import type { Pod } from '../object.ts';

/** Returns true if the pod is in a terminal phase, from which it will never run again. */
export function isFinished({ status }: Pick<Pod, 'status'>): boolean {
  return status?.phase === 'Succeeded' || status?.phase === 'Failed';
}
