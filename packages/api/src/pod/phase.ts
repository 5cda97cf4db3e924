/** The phase of a pod. */
import type { Pod } from '../object.ts';

/** Whether the pod has finished. It will never run again. */
export function isFinished({ status }: Pick<Pod, 'status'>): boolean {
  return status?.phase === 'Succeeded' || status?.phase === 'Failed';
}
