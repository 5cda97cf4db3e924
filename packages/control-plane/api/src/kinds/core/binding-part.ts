/** Implements the `pods/binding` subresource, which assigns a pod to a node. A pod can be bound only once. */
import type { Binding, KubeObject, Pod } from '../../object.ts';
import { fixedAnnotationErrors } from '../../pod/annotations.ts';
import type { Part } from '../../resource.ts';
import { badRequest, conflict } from '../../status.ts';
import { isTerminating } from '../../write/deletion.ts';

/**
 * Returns the stored pod, bound to the node that the Binding names.
 * @throws ApiError Conflict if the pod is terminating, is already bound, or has scheduling gates. BadRequest if the
 *   target is not a named Node, or if the Binding would change an immutable annotation.
 */
function bound(sent: KubeObject, stored: KubeObject, now: string): KubeObject {
  const { target, metadata } = sent as Binding;
  const pod = stored as Pod;
  const { name } = pod.metadata;
  const node = target.name ?? '';
  const targetKind = target.kind ?? '';
  if (node === '' || (targetKind !== '' && targetKind !== 'Node')) {
    throw badRequest('a binding needs a target of kind Node with a name');
  }
  const refuse = (detail: string): never => {
    throw conflict({ group: '', resource: 'pods' }, name, detail);
  };
  if (isTerminating(pod)) refuse(`pod ${name} is being deleted, cannot be assigned to a host`);
  const present = pod.spec.nodeName ?? '';
  if (present !== '') refuse(`pod ${name} is already assigned to node ${JSON.stringify(present)}`);
  if ((pod.spec.schedulingGates ?? []).length > 0) refuse(`pod ${name} has non-empty .spec.schedulingGates`);
  const placed = onNode(pod, node, { annotations: metadata.annotations, now });
  const [error] = fixedAnnotationErrors(placed, pod);
  if (error) throw badRequest(`${error.field}: ${error.message}`);
  return placed;
}

function onNode(
  pod: Pod,
  node: string,
  { annotations, now }: { readonly annotations: Pod['metadata']['annotations']; readonly now: string },
): Pod {
  const { nominatedNodeName: _obsolete, ...status } = pod.status ?? {};
  const others = (status.conditions ?? []).filter(({ type }) => type !== 'PodScheduled');
  const scheduled = { type: 'PodScheduled', status: 'True', lastTransitionTime: now };
  const all = { ...pod.metadata.annotations, ...annotations };
  return {
    ...pod,
    metadata: { ...pod.metadata, ...(Object.keys(all).length > 0 && { annotations: all }) },
    spec: { ...pod.spec, nodeName: node },
    status: { ...status, conditions: [...others, scheduled] },
  };
}

export const bindingPart: Part = { view: (stored) => stored, merged: bound, rules: 'none', isUnmanaged: true };
