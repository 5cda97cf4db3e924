/** Subresources that are connections to the real pod, node or service, and not parts of the object. */
import type { Subresource, Verb } from '../../resource.ts';

function connecting(name: string, kind: string, verbs: readonly Verb[]): Subresource {
  return { name, responseKind: { group: '', version: 'v1', kind }, verbs };
}

/** A connection into a pod. */
export function podConnectionSubresource(name: string, optionsKind: string): Subresource {
  return connecting(name, optionsKind, ['create', 'get']);
}

/** HTTP to a server of the cluster's network. */
export function proxySubresource(optionsKind: string): Subresource {
  return connecting('proxy', optionsKind, ['create', 'delete', 'get', 'patch', 'update']);
}
