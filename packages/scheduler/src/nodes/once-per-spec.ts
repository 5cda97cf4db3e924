/**
 * Values that follow from a pod's spec alone. The waiting pods of one template share their spec (`lean-pod.ts`), and so
 * they share the value too.
 */
import type { Pod, PodSpec } from '@flotilla/api';

export function oncePerSpec<T>(compute: (spec: PodSpec) => T): (pod: Pod) => T {
  const known = new WeakMap<PodSpec, T>();
  return ({ spec }) => {
    const value = known.get(spec) ?? compute(spec);
    known.set(spec, value);
    return value;
  };
}
