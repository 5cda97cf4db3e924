/**
 * The update logic and validation that are shared by the subresources that change a pod's spec, `ephemeralcontainers`
 * and `resize`.
 */
import type { Pod, PodSpec } from '../../object.ts';
import type { FieldError } from '../../field-error.ts';
import { deepEqual, withMetadata, withResetMetadata } from '../../object-rules.ts';
import { validatePodSpec } from '../../pod/validation/pod-spec.ts';
import { validateMetadataUpdate } from '../../validation/metadata.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';

/**
 * Returns the old pod with a new spec, and increments its generation if the spec has changed. The request's metadata is
 * handled as in a status update.
 */
export function replaceOnlySpec({ metadata }: Pod, old: Pod, spec: PodSpec): Pod {
  const { generation = 0 } = old.metadata;
  const pod = withResetMetadata({ ...old, metadata, spec }, old);
  return withMetadata(pod, { generation: deepEqual(spec, old.spec) ? generation : generation + 1 });
}

export function podPartErrors({ metadata, spec }: Pod, old: Pod): readonly FieldError[] {
  return [
    ...validateMetadataUpdate(metadata, old.metadata, { namespaced: true, nameRule: dnsSubdomainProblems }),
    ...validatePodSpec(spec, 'spec', metadata),
  ];
}
