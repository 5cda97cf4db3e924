/** Builds the target that a pod gets for a request whose Ingress has a `rewrite-target`. */

/** Replaces `$1` to `$9`. What a visitor wrote can add no parameter to a query. */
export function expandTarget(target: string, groups: readonly string[]): { path: string; query: string | undefined } {
  const [path = '', query] = target.split(/\?(.*)/su);
  const fill = (text: string, escape: (group: string) => string): string =>
    text.replace(/\$([1-9])/gu, (_, index: string) => escape(groups[Number(index)] ?? ''));
  return {
    path: fill(path, String).replace(/^\/*/u, '/'),
    query: query && fill(query, (group) => group.replace(/[&+;=]/gu, encodeURIComponent)),
  };
}

/**
 * As in nginx, the request's query follows that of the target, unless the target ends in `?`.
 * @param asked the request's query with its `?`, or an empty string
 */
export function joinQueries(own: string | undefined, asked: string): string {
  if (own === undefined) return asked;
  if (own === '' || own.endsWith('?')) return own && `?${own.slice(0, -1)}`;
  return `?${own}${asked.replace('?', '&')}`;
}
