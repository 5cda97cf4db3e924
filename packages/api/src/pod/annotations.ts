/** The annotations of a pod that decide how it runs. They are given when it is made, and stay. */
import { type FieldError, forbidden } from '../field-error.ts';
import type { Pod } from '../object.ts';

/** Marks a mirror pod, the API server's copy of a static pod. Its value is the static pod's uid. */
export const mirrorPodAnnotation = 'kubernetes.io/config.mirror';
const appArmorPrefix = 'container.apparmor.security.beta.kubernetes.io/';

export function isMirrorPod({ metadata }: Pick<Pod, 'metadata'>): boolean {
  return metadata.annotations?.[mirrorPodAnnotation] !== undefined;
}

/** A running pod that became a mirror would go on running, and nobody would see it. */
export function fixedAnnotationErrors(pod: Pod, old: Pod): readonly FieldError[] {
  const [next, before] = [pod.metadata.annotations ?? {}, old.metadata.annotations ?? {}];
  return Object.keys({ ...before, ...next })
    .filter((key) => (key === mirrorPodAnnotation || key.startsWith(appArmorPrefix)) && next[key] !== before[key])
    .map((key) => {
      const what = key === mirrorPodAnnotation ? 'mirror pod annotation' : 'AppArmor annotations';
      const change = before[key] === undefined ? 'add' : 'remove or update';
      return forbidden(`metadata.annotations[${key}]`, `may not ${change} ${what}`);
    });
}
