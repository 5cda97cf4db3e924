/**
 * Defines the subresources that open a connection to a running pod, node or Service, such as `exec` and `proxy`. They
 * do not read or write the API object.
 */
import type { Subresource, Verb } from '../../resource.ts';

function connecting(name: string, kind: string, verbs: readonly Verb[]): Subresource {
  return { name, responseKind: { group: '', version: 'v1', kind }, verbs };
}

/** Defines a subresource that streams to and from a pod, such as `exec`, `attach` or `portforward`. */
export function podConnectionSubresource(name: string, optionsKind: string): Subresource {
  return connecting(name, optionsKind, ['create', 'get']);
}

/** Defines the `proxy` subresource, which forwards HTTP requests to a pod, node or Service. */
export function proxySubresource(optionsKind: string): Subresource {
  return connecting('proxy', optionsKind, ['create', 'delete', 'get', 'patch', 'update']);
}
