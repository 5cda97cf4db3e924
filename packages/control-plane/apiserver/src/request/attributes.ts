/** Request attributes, as authorization, audit and flow control see them. */
import {
  type FieldRequirements,
  type GroupResource,
  type LabelRequirements,
  type Target,
  isReason,
  parseFieldSelector,
  parseLabelSelector,
} from '@flotilla/api';

export type RequestVerb = 'get' | 'list' | 'watch' | 'create' | 'update' | 'patch' | 'delete' | 'deletecollection';

export interface ResourceAttributes {
  readonly type: 'resource';
  /** A request verb, or a virtual verb such as `impersonate`. */
  readonly verb: string;
  readonly group: string;
  /** Undefined for a permission check that is not a request. */
  readonly version?: string;
  readonly resource: string;
  readonly subresource: string;
  /** Empty for cluster scope, or all namespaces. */
  readonly namespace: string;
  /** Empty for a collection, unless its selector names one object. */
  readonly name: string;
  /** The selectors of a list or watch. */
  readonly fieldSelector?: FieldRequirements;
  readonly labelSelector?: LabelRequirements;
}

/** The attributes of a request to a resource. */
export interface RequestAttributes extends ResourceAttributes {
  readonly verb: RequestVerb;
}

/** A non-resource URL, such as `/version`. Elections are authorized as such URLs too. */
export interface PathAttributes {
  readonly type: 'path';
  readonly verb: string;
  readonly path: string;
}

export type Attributes = ResourceAttributes | PathAttributes;

/** A request, as the filter chain sees it. */
export interface RequestInfo {
  readonly attributes: Attributes;
  /** Such as `v1`; empty for a non-resource URL. */
  readonly apiVersion: string;
  /** True if the client decides how long the request lasts. It then takes no seat, and its duration is not measured. */
  readonly isLongRunning: boolean;
  readonly isMutating: boolean;
  /** The number of seats that the request takes; 0 bypasses priority and fairness. */
  readonly width: number;
  // Only the metrics read these. Default: false.
  readonly isDryRun?: boolean;
  readonly isApply?: boolean;
  readonly isDeprecated?: boolean;
  /** True for a resource of an aggregated API that its discovery does not list, so the client may have invented it. */
  readonly isUnknownResource?: boolean;
}

/** The non-resource URL that authorizes holding leases and observing leaders. */
export const electionsPath = '/flotilla/elections';

/** The non-resource URL that authorizes campaigning in one election. */
export function electionPath(name: string): string {
  return `${electionsPath}/${name}`;
}

/** `pods/log`, or `pods`. */
export function qualifiedResource({ resource, subresource }: ResourceAttributes): string {
  return subresource === '' ? resource : `${resource}/${subresource}`;
}

export function groupResource({ group, resource }: ResourceAttributes): GroupResource {
  return { group, resource };
}

export interface RequestedObjects {
  readonly target: Target;
  readonly subresource: string;
  /** The unparsed selector; empty if there is none. */
  readonly fieldSelector: string;
  readonly labelSelector: string;
}

const selecting: ReadonlySet<RequestVerb> = new Set(['list', 'watch', 'deletecollection']);

/** The attributes of a request to a resource, the same for REST and gRPC. */
export function requestAttributes(
  verb: RequestVerb,
  { target, subresource, fieldSelector, labelSelector }: RequestedObjects,
): RequestAttributes {
  const { kind, namespace, name } = target;
  const selects = selecting.has(verb);
  const fields = selects ? understood(() => parseFieldSelector(fieldSelector, kind)) : [];
  const labels = selects ? understood(() => parseLabelSelector(labelSelector)) : [];
  // A read with a `metadata.name` field selector counts as a request for that object.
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
