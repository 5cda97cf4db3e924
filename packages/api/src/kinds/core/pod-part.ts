/** The rules that all parts of a pod's spec with endpoints of their own share. */
import type { Pod, PodSpec } from '../../object.ts';
import { deepEqual, withMetadata } from '../../object-rules.ts';

/** The old pod with another spec, whatever else was sent. */
export function onlySpecOf({ metadata }: Pod, old: Pod, spec: PodSpec): Pod {
  const { generation = 0 } = old.metadata;
  const { managedFields, resourceVersion } = metadata;
  const isChanged = !deepEqual(spec, old.spec);
  const kept = { managedFields, resourceVersion, generation: isChanged ? generation + 1 : generation };
  return withMetadata({ ...old, spec }, kept);
}
