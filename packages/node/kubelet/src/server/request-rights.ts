/**
 * The rights that a request to a kubelet needs, as Kubernetes asks it: a verb on a subresource of the node. Where there are several, each is enough:
 * `proxy` once was the right to all that a kubelet does, and still is.
 */

export interface RequestRights {
  readonly verb: string;
  /** The subresources of `nodes` of which one must be allowed. */
  readonly subresources: readonly string[];
}

/** The subresources that a request may need, by the first part of its path. */
const subresources: Readonly<Record<string, readonly string[]>> = {
  stats: ['stats'],
  metrics: ['metrics'],
  logs: ['log'],
  healthz: ['healthz', 'proxy'],
  configz: ['configz', 'proxy'],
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

/** A websocket begins with GET, but a way into a container needs the right to create, so that read-only users can't run programs. */
const doneByAsking: ReadonlySet<string> = new Set(['exec', 'attach', 'portForward', 'run']);

export function rightsFor({ method, path }: { readonly method: string; readonly path: string }): RequestRights {
  const [, first = ''] = path.split('/');
  return {
    verb: doneByAsking.has(first) ? 'create' : (verbs[method] ?? ''),
    subresources: Object.hasOwn(subresources, first) ? (subresources[first] ?? []) : ['proxy'],
  };
}
