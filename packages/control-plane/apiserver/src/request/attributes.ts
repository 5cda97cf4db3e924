/**
 * Defines the attributes of a request (verb, resource, namespace and so on) that authorization, audit and flow control
 * use.
 */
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
  /** The API version. Undefined for a permission check that does not correspond to a request. */
  readonly version?: string;
  readonly resource: string;
  readonly subresource: string;
  /** The namespace. Empty for a cluster-scoped resource, or for a request across all namespaces. */
  readonly namespace: string;
  /** The object name. Empty for a collection, unless its field selector selects one name. */
  readonly name: string;
  /** The selectors of a list or watch. */
  readonly fieldSelector?: FieldRequirements;
  readonly labelSelector?: LabelRequirements;
}

/** The attributes of a request to a resource. */
export interface RequestAttributes extends ResourceAttributes {
  readonly verb: RequestVerb;
}

/**
 * The attributes of a request to a non-resource URL, such as `/version`. Election calls are also authorized as
 * non-resource URLs.
 */
export interface PathAttributes {
  readonly type: 'path';
  readonly verb: string;
  readonly path: string;
}

export type Attributes = ResourceAttributes | PathAttributes;

/** The information about a request that the filter chain needs. */
export interface RequestInfo {
  readonly attributes: Attributes;
  /** The requested API version, such as `v1`. Empty for a non-resource URL. */
  readonly apiVersion: string;
  /**
   * True for a request whose duration the client controls, such as a watch. It occupies no flow control seat and is
   * excluded from the latency SLI.
   */
  readonly isLongRunning: boolean;
  readonly isMutating: boolean;
  /** The number of flow control seats that the request occupies. 0 bypasses priority and fairness. */
  readonly width: number;
  // The following flags are used only for metrics, and default to false.
  readonly isDryRun?: boolean;
  readonly isApply?: boolean;
  readonly isDeprecated?: boolean;
  /**
   * True if an aggregated API's discovery document does not list the requested resource. The name is then not used as a
   * metric label, because the client may have invented it.
   */
  readonly isUnknownResource?: boolean;
  /** True if no server serves the resource. Its group and version are then not used as labels either. */
  readonly isUnserved?: boolean;
}

/** The non-resource URL for which a user needs permission in order to hold leases and observe leaders. */
export const electionsPath = '/flotilla/elections';

/** Returns the non-resource URL for which a user needs permission in order to campaign in the named election. */
export function electionPath(name: string): string {
  return `${electionsPath}/${name}`;
}

/** Returns the resource with its subresource, if any: for example `pods/log` or `pods`. */
export function qualifiedResource({ resource, subresource }: ResourceAttributes): string {
  return subresource === '' ? resource : `${resource}/${subresource}`;
}

export function groupResource({ group, resource }: ResourceAttributes): GroupResource {
  return { group, resource };
}

export interface RequestedObjects {
  readonly target: Target;
  readonly subresource: string;
  /** The unparsed field selector. Empty if there is none. */
  readonly fieldSelector: string;
  readonly labelSelector: string;
}

const selecting: ReadonlySet<RequestVerb> = new Set(['list', 'watch', 'deletecollection']);

/** Builds the attributes of a resource request, for both REST and gRPC. */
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

/**
 * Parses a selector, and treats an invalid one as empty. The handler rejects the invalid selector later, after
 * authorization.
 */
function understood<T extends FieldRequirements | LabelRequirements>(parse: () => T): T | readonly [] {
  try {
    return parse();
  } catch (error) {
    if (isReason(error, 'BadRequest')) return [];
    throw error;
  }
}
