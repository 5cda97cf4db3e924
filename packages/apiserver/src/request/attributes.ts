/** The attributes of a request, as authorisation sees them. */
import type { FieldRequirements, GroupResource, LabelRequirements } from '@flotilla/api';

export type RequestVerb = 'get' | 'list' | 'watch' | 'create' | 'update' | 'patch' | 'delete' | 'deletecollection';

export interface ResourceAttributes {
  readonly type: 'resource';
  /** A verb of requests, or another verb that stands for a right, such as `impersonate`. */
  readonly verb: string;
  readonly group: string;
  /** Undefined for a right that is no request. */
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

/** A path that is no resource, such as `/version`, and elections, which have a path of their own. */
export interface PathAttributes {
  readonly type: 'path';
  readonly verb: string;
  readonly path: string;
}

export type Attributes = ResourceAttributes | PathAttributes;

/** Elections as a whole: holding leases, asking who leads. The right to do so is a row of the policy like any other. */
export const electionsPath = '/flotilla/elections';

/** The path that stands for the right to campaign in one election. */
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
