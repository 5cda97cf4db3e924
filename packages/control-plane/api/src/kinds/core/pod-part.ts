/** The rules that all parts of a pod's spec with endpoints of their own share. */
import type { Pod, PodSpec } from '../../object.ts';
import type { FieldError } from '../../field-error.ts';
import { deepEqual, withMetadata, withResetMetadata } from '../../object-rules.ts';
import { validatePodSpec } from '../../pod/validate-pod-spec.ts';
import { validateMetadataUpdate } from '../../validation/metadata.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';

/** The old pod with another spec. Its metadata is treated as in a write to a status. */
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
