/**
 * Implements the `pods/ephemeralcontainers` subresource, which adds debugging containers to a running pod. An ephemeral
 * container can never be changed or removed.
 */
import type { Pod } from '../../object.ts';
import { isMirrorPod } from '../../pod/annotations.ts';
import { withoutDisabledFields } from '../../registration/disabled-fields.ts';
import { forbidden, type FieldError } from '../../field-error.ts';
import { deepEqual } from '../../object-rules.ts';
import type { Part } from '../../resource.ts';
import { loadModel } from '../../schema/model-of.ts';
import { replaceOnlySpec, podPartErrors } from './pod-part.ts';

const field = 'spec.ephemeralContainers';

function changeErrors({ spec }: Pod, { spec: old }: Pod): readonly FieldError[] {
  const present = new Map(spec.ephemeralContainers?.map((container) => [container.name, container]));
  return (old.ephemeralContainers ?? []).flatMap((container) => {
    const now = present.get(container.name);
    if (!now) return [forbidden(field, `existing ephemeral containers "${container.name}" may not be removed\n`)];
    if (deepEqual(now, container)) return [];
    return [forbidden(field, `existing ephemeral containers "${container.name}" may not be changed\n`)];
  });
}

export const ephemeralContainersPart: Part = {
  view: (stored) => stored,
  merged: (sent) => sent,
  rules: {
    prepare: (object: Pod, old: Pod) => {
      const { ephemeralContainers } = withoutDisabledFields(loadModel('core/v1', 'Pod'), object, old).spec;
      return replaceOnlySpec(object, old, { ...old.spec, ephemeralContainers });
    },
    validate: (object: Pod, old: Pod) =>
      isMirrorPod(old)
        ? [forbidden('[]', 'static pods do not support ephemeral containers')]
        : [...podPartErrors(object, old), ...changeErrors(object, old)],
  },
};
