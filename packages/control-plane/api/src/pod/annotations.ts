/** Validation of the pod annotations that Kubernetes itself interprets. */
import { type FieldError, forbidden, invalidField } from '../field-error.ts';
import type { Pod, PodTemplateSpec } from '../object.ts';
import { appArmorPrefix, profileAnnotationErrors } from './profile-annotations.ts';

/** Marks a mirror pod, the API server's copy of a static pod. Its value is the static pod's uid. */
export const mirrorPodAnnotation = 'kubernetes.io/config.mirror';
const deletionCost = 'controller.kubernetes.io/pod-deletion-cost';

export function isMirrorPod({ metadata }: Pick<Pod, 'metadata'>): boolean {
  return metadata.annotations?.[mirrorPodAnnotation] !== undefined;
}

function isInt32(text: string): boolean {
  return /^(?:0|-?[1-9]\d{0,9})$/u.test(text) && Number(text) >= -(2 ** 31) && Number(text) < 2 ** 31;
}

/**
 * Validates the mirror pod, deletion cost, seccomp and AppArmor annotations of a pod or pod template.
 * @param path the field path of the annotations.
 */
export function validatePodAnnotations(pod: PodTemplateSpec, path: string): readonly FieldError[] {
  const { annotations } = pod.metadata ?? {};
  if (!annotations) return [];
  const { [mirrorPodAnnotation]: mirrored, [deletionCost]: cost = '0' } = annotations;
  return [
    ...(mirrored === undefined || pod.spec.nodeName
      ? []
      : [
          invalidField(
            `${path}[${mirrorPodAnnotation}]`,
            mirrored,
            'must set spec.nodeName if mirror pod annotation is set',
          ),
        ]),
    ...(isInt32(cost) ? [] : [invalidField(`${path}[${deletionCost}]`, cost, 'must be a 32bit integer')]),
    ...profileAnnotationErrors(pod, path),
  ];
}

/**
 * Rejects changes to the mirror pod annotation and the AppArmor annotations. A kubelet treats a mirror pod as a mere
 * copy of a static pod, so a running pod that was turned into a mirror pod would keep running unnoticed.
 */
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
