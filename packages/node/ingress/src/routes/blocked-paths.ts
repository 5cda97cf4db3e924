/**
 * Keeps a request from reaching a blocked path through an open route. If `/admin` is blocked and `/` leads to the same
 * pod, then `/ADMIN`, `/admin;x` and `/%2Fadmin` match only `/`, but many servers take them for `/admin`. So requests
 * are also compared with blocked routes as the most lenient server would read them. The same comparison guards
 * the routes that must not be served over plain HTTP.
 */
import { unescape } from 'node:querystring';
import type { HTTPIngressPath } from '@flotilla/api';

/** A route, reduced to what the lenient comparison needs. */
export interface LenientRoute {
  readonly namespace: string;
  /** `pattern` stands for every path that starts with the text of `path`. */
  readonly type: 'exact' | 'prefix' | 'pattern';
  /** The result of `simplify`. */
  readonly path: string;
}

export function toLenientRoute({ path = '/', pathType }: HTTPIngressPath, namespace: string): LenientRoute {
  return { namespace, type: pathType === 'Exact' ? 'exact' : 'prefix', path: simplify(path) };
}

/**
 * Returns the pattern that another controller may take a blocked rule for: a regular expression, a glob, or a prefix
 * that need not end at a slash. The expression is not run. Instead, it covers all paths that start with
 * its literal beginning: `/admin` for `/admin(/|$)(.*)`.
 */
export function toPattern(
  { path = '/', pathType }: HTTPIngressPath,
  { namespace, isRegex }: { readonly namespace: string; readonly isRegex: boolean },
): LenientRoute | undefined {
  const end = path.search(isRegex ? /.[*?{]|[.+([|^$\\]/u : /.[*?{]|\.\+|[+([|^$\\]/u);
  if (end === -1 && !isRegex && pathType !== 'ImplementationSpecific') return undefined;
  const hasAlternatives = path.replace(/\([^()]*\)/gu, '').includes('|');
  return { namespace, type: 'pattern', path: hasAlternatives ? '' : simplify(end === -1 ? path : path.slice(0, end)) };
}

/** Returns the blocked route that a server could take a request for, although it matches `open` or no route. */
export function findBypassed<T extends { readonly lenient: LenientRoute }>(
  path: string,
  open: LenientRoute | undefined,
  blocked: readonly T[],
): T | undefined {
  if (blocked.length === 0) return undefined;
  // Servlet containers drop `;parameters` before they decode a path, and URL parsers take `//name` for a host.
  const readings = [path, path.replace(/;[^/]*/gu, ''), path.replace(/^[/\\]{2,}[^/\\]*/u, '')].map(simplify);
  // Servers disagree on where a disguised `..`, such as `..%2F` or `..;`, leads.
  const mayLeadAnywhere = readings.some((reading) => `${reading}/`.includes('/../'));
  return blocked.find(
    ({ lenient }) =>
      (mayLeadAnywhere && lenient.namespace === open?.namespace) ||
      readings.some((reading) => takesOver(lenient, open, reading)),
  );
}

/** Returns a test for whether a path can match a rule at all, which is much cheaper than the rule's expression. */
export function createPrefilter(path: string): (route: LenientRoute) => boolean {
  let simple: string | undefined;
  return (route) => covers(route, (simple ??= simplify(path)));
}

/** True if a server could find a `..` in the path. */
export function hasParentSegment(path: string): boolean {
  return `${simplify(path)}/`.includes('/../');
}

function takesOver(blocked: LenientRoute, open: LenientRoute | undefined, path: string): boolean {
  if (!open) return covers(blocked, path);
  // On a shared host, a namespace blocks only the paths that it names. A guess must not close another tenant's route.
  if (blocked.namespace !== open.namespace && blocked.type === 'pattern') return false;
  return covers(blocked, path) && (!covers(open, path) || rankOf(blocked) > rankOf(open));
}

function covers(route: LenientRoute, path: string): boolean {
  if (route.type === 'pattern') return path.startsWith(route.path);
  return path === route.path || (route.type === 'prefix' && path.startsWith(`${route.path}/`));
}

/** The more specific route has the higher rank. A pattern is longer than its literal beginning. */
function rankOf({ type, path }: LenientRoute): number {
  return type === 'exact' ? Infinity : path.length + Number(type === 'pattern');
}

/**
 * Removes the differences that some server ignores: `//A%2Fb;x/./c.` becomes `/a/b/c`, and `/` becomes empty. The path
 * is decoded twice, because a pod may have its own proxy in front of the application.
 */
function simplify(path: string): string {
  return unescape(unescape(path))
    .replaceAll('\0', ';')
    .toLowerCase()
    .split(/[/\\]/u)
    .map((part) => part.replace(/[;?#].*/su, '').trim())
    .map((part) => (part === '..' ? part : part.replace(/(?<!\.)\.+$/u, '')))
    .map((part) => part && `/${part}`)
    .join('');
}
