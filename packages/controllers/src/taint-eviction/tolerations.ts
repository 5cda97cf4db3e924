/** How long a pod may stay on a node with NoExecute taints. */
import { type Node, type Pod, type Taint, tolerates } from '@flotilla/api';
import { notReadyTaint, unreachableTaint } from '../node-lifecycle/taints.ts';

export function evictingTaints({ spec }: Node): readonly Taint[] {
  return (spec.taints ?? []).filter(({ effect }) => effect === 'NoExecute');
}

/**
 * For how long the pod tolerates the taint, milliseconds: the first toleration that matches decides. Without a matching
 * toleration, a pod stays for `defaultSeconds` on a node that is not ready or unreachable, and leaves at once for any
 * other taint.
 */
export function toleratedMs(taint: Taint, { spec }: Pod, defaultSeconds: number): number {
  const toleration = (spec.tolerations ?? []).find((one) => tolerates([one], taint));
  if (toleration) return Math.max(0, toleration.tolerationSeconds ?? Infinity) * 1000;
  return taint.key === notReadyTaint || taint.key === unreachableTaint ? defaultSeconds * 1000 : 0;
}
