/**
 * Maps a request to the kubelet to the permission that it needs, as Kubernetes does: a verb on a subresource of the
 * node. If several subresources are listed, permission for any one is enough. `proxy` is accepted in addition to the
 * finer subresources, because it has always granted access to those endpoints.
 */

export interface RequestRights {
  readonly verb: string;
  /** The subresources of `nodes` that authorize the request. The user needs the verb on at least one of them. */
  readonly subresources: readonly string[];
}

/** The subresources of `nodes` that authorize a request, keyed by the first segment of its path. */
const subresources: Readonly<Record<string, readonly string[]>> = {
  stats: ['stats'],
  metrics: ['metrics'],
  logs: ['log'],
  healthz: ['healthz', 'proxy'],
  configz: ['configz', 'proxy'],
  flagz: ['configz'],
  statusz: ['statusz'],
  pods: ['pods', 'proxy'],
  runningpods: ['pods', 'proxy'],
};

const verbs: Readonly<Record<string, string>> = {
  POST: 'create',
  GET: 'get',
  HEAD: 'get',
  PUT: 'update',
  PATCH: 'patch',
  DELETE: 'delete',
};

/**
 * The endpoints that always need the verb `create`. A WebSocket upgrade uses GET, so read-only users could otherwise
 * run programs in containers.
 */
const connectSubresources: ReadonlySet<string> = new Set(['exec', 'attach', 'portForward', 'run']);

export function rightsFor({ method, path }: { readonly method: string; readonly path: string }): RequestRights {
  const [, first = ''] = path.split('/');
  return {
    verb: connectSubresources.has(first) ? 'create' : (verbs[method] ?? ''),
    subresources: Object.hasOwn(subresources, first) ? (subresources[first] ?? []) : ['proxy'],
  };
}
