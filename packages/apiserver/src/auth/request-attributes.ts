/** The attributes of a request to a resource, the same for REST and gRPC. */
import {
  type FieldRequirements,
  type LabelRequirements,
  type Target,
  isReason,
  parseFieldSelector,
  parseLabelSelector,
} from '@flotilla/api';
import type { RequestAttributes, RequestVerb } from '../request/attributes.ts';

export interface AskedObjects {
  readonly target: Target;
  readonly subresource: string;
  /** The selector as text; empty: none. */
  readonly fieldSelector: string;
  readonly labelSelector: string;
}

const selecting: ReadonlySet<RequestVerb> = new Set(['list', 'watch', 'deletecollection']);

export function requestAttributes(
  verb: RequestVerb,
  { target, subresource, fieldSelector, labelSelector }: AskedObjects,
): RequestAttributes {
  const { kind, namespace, name } = target;
  const selects = selecting.has(verb);
  const fields = selects ? understood(() => parseFieldSelector(fieldSelector, kind)) : [];
  const labels = selects ? understood(() => parseLabelSelector(labelSelector)) : [];
  // To read by a selector for the name of one object counts as a request for that object.
  const selected = fields.find(({ label, equal }) => label === 'metadata.name' && equal)?.value;
  const named = name === '' && verb !== 'deletecollection' ? (selected ?? '') : name;
  return {
    type: 'resource',
    verb,
    group: kind.group,
    version: kind.version,
    resource: kind.plural,
    subresource,
    // For authorization, the namespace of a Namespace object is its own name.
    namespace: kind.resource.group === '' && kind.plural === 'namespaces' ? name : namespace,
    name: named,
    ...(fields.length > 0 && { fieldSelector: fields }),
    ...(labels.length > 0 && { labelSelector: labels }),
  };
}

/** An invalid selector restricts nothing here; the request fails later because of it. */
function understood<T extends FieldRequirements | LabelRequirements>(parse: () => T): T | readonly [] {
  try {
    return parse();
  } catch (error) {
    if (isReason(error, 'BadRequest')) return [];
    throw error;
  }
}
