/**
 * Defines the target of an API request: a collection or a single object, in the API version that the client requested.
 */
import type { Kind } from '../kind.ts';
import type { GroupResource } from '../status.ts';

export interface Target {
  readonly kind: Kind;
  /** The namespace in the request URL. Empty for a cluster-scoped resource, or for a request across all namespaces. */
  readonly namespace: string;
  /** The name of the object. Empty if the request targets a collection. */
  readonly name: string;
}

/** Returns the group and resource of a target, for use in error messages. */
export function groupResourceOf({ kind }: Pick<Target, 'kind'>): GroupResource {
  return { group: kind.group, resource: kind.plural };
}
