/** The target of a request: a collection or an object, in the version that the caller speaks. */
import type { Kind } from '../kind.ts';
import type { GroupResource } from '../status.ts';

export interface Target {
  readonly kind: Kind;
  /** Empty for cluster scope, or for all namespaces. */
  readonly namespace: string;
  /** Empty for a collection. */
  readonly name: string;
}

/** The group and resource, as error messages name them. */
export function groupResourceOf({ kind }: Pick<Target, 'kind'>): GroupResource {
  return { group: kind.group, resource: kind.plural };
}
