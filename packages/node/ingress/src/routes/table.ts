/**
 * Builds the route table, which finds the backend for a request's host and path. The table is a pure function of the
 * Ingresses. The most specific host wins, and then the most specific path. Only the namespaces that may use a host
 * (`hosts/owners.ts`) receive requests for it.
 *
 *     rules      shop.example.com  Prefix /api      *.example.com  Prefix /      (any host)  Exact /health
 *     shop.example.com/api/items   matches the first rule
 *     blog.example.com/            matches the second rule, but example.com and a.b.example.com do not
 *     blog.example.com.localhost/  matches the second rule; this alias needs no DNS record
 */
import { isIP } from 'node:net';
import {
  type HTTPIngressPath,
  type Ingress,
  type IngressBackend,
  type IngressSettings,
  deepEqual,
  findIngressBlocks,
  hasRegexPaths,
  isHostWide,
  judgeIngressAnnotations,
  matchRegexPath,
  regexPathSteps,
} from '@flotilla/api';
import { anyHost, byAge, orderedClaims, wildcardFor } from '../hosts/claims.ts';
import { type HostOwners, hostOwners } from '../hosts/owners.ts';
import {
  type LenientRoute,
  createPrefilter,
  findBypassed,
  hasParentSegment,
  toLenientRoute,
  toPattern,
} from './blocked-paths.ts';
import { decodeUnreserved } from './request-target.ts';
import { expandTarget } from './rewrite.ts';

export interface Backend {
  readonly namespace: string;
  readonly backend: IngressBackend;
  readonly ingress: Ingress;
  /** True if the Ingress may ask for a protection that we lack. Its routes keep their place, but answer 503. */
  readonly isBlocked: boolean;
  readonly settings: IngressSettings;
  /** The path that the pod gets instead of the request's. */
  readonly rewritten?: ReturnType<typeof expandTarget>;
  /** True if the request must be refused: its path is too costly to match, or would be rewritten to one with `..`. */
  readonly isPathRefused?: true;
}

/** Tells which Ingresses are blocked. */
type Blocks = Pick<ReadonlySet<Ingress>, 'has'>;

interface RouteSource extends Omit<Backend, 'backend'> {
  readonly isRegex: boolean;
  readonly blocksHosts: boolean;
}

function routeSourceOf(ingress: Ingress, blocks: Blocks): RouteSource {
  const { namespace = '' } = ingress.metadata;
  const { settings, blocking } = judgeIngressAnnotations(ingress);
  const [isRegex, blocksHosts] = [hasRegexPaths(ingress), blocking.some(isHostWide)];
  return { namespace, ingress, isBlocked: blocks.has(ingress), isRegex, blocksHosts, settings };
}

export interface Destination {
  readonly host: string;
  readonly path: string;
  /** The expression of the route that a probe asks about, which no path could stand for. */
  readonly probedRegex?: string | undefined;
}

export interface RouteTable {
  /**
   * Returns the backend for a request, or undefined if no Ingress matches the request.
   * @param mayRedirect true if the caller redirects the request to HTTPS when the backend asks for that. Such a backend
   *   is then also returned for other spellings of its path. Default: false.
   */
  find(request: Destination, options?: { readonly mayRedirect: boolean }): Backend | undefined;
  /** Returns the namespaces that receive the requests for a host, or undefined if there are none. */
  namespacesOf(host: string): ReadonlySet<string> | undefined;
}

interface Route extends Backend {
  /** The non-empty segments of the rule's path. */
  readonly parts: readonly string[];
  /** The rule's path if its type is `Exact`. Undefined for a prefix rule. */
  readonly exact: string | undefined;
  /** The rule's path if it is matched as a regular expression. */
  readonly regex: string | undefined;
  readonly lenient: LenientRoute;
  /** The other paths that a blocked rule may have been meant to protect. */
  readonly pattern: LenientRoute | undefined;
}

interface Host {
  readonly routes: Route[];
  readonly namespaces: Set<string>;
  fallback: Route | undefined;
  /** True if an Ingress asks for a protection of the whole host, which the common default backend would lack. */
  isBlocked: boolean;
  guarded: GuardedRoutes;
}

/** The routes that no request may get around, except for those that an older route with the same path shadows. */
type GuardedRoutes = Readonly<Record<'blocked' | 'redirecting', readonly Route[]>>;

const unguarded: GuardedRoutes = { blocked: [], redirecting: [] };

/**
 * Builds the route table from the Ingresses. If two Ingresses that may both use a host define the same path, the older
 * Ingress wins.
 * @param owners decides which namespaces may use each host. Default: each host belongs to the namespace of its oldest
 *   Ingress.
 * @param blocks Default: the Ingresses that are blocked if no Service asks for a protection.
 */
export function routeTable(
  ingresses: readonly Ingress[],
  owners: HostOwners = hostOwners(orderedClaims(ingresses, new Map())),
  blocks: Blocks = findIngressBlocks(ingresses, []),
): RouteTable {
  const hosts = new Map<string, Host>();
  /**
   * The default backends for hosts that match no rule. `lastResort` can come from any Ingress. `fallback` takes
   * precedence, because it comes from an Ingress without rules, which exists only to set the default backend.
   */
  let fallback: Route | undefined;
  let lastResort: Backend | undefined;
  for (const ingress of [...ingresses].sort(byAge)) {
    const { namespace = '' } = ingress.metadata;
    const { rules = [], defaultBackend } = ingress.spec;
    const mayUse = (host: string): boolean => owners.refusal(namespace, host) === undefined;
    const source = routeSourceOf(ingress, blocks);
    const { usesRegex: _, rewriteTarget: __, ...settings } = source.settings;
    const own = defaultBackend && routeOf({ pathType: 'Prefix', backend: defaultBackend }, { ...source, settings });
    if (own && mayUse(anyHost)) {
      if (rules.length === 0) fallback ??= own;
      lastResort ??= own;
    }
    for (const { host: name = anyHost, http } of rules) {
      if (!mayUse(name)) continue;
      const host: Host = hosts.get(name) ?? {
        routes: [],
        namespaces: new Set(),
        fallback: undefined,
        isBlocked: false,
        guarded: unguarded,
      };
      hosts.set(name, host);
      host.namespaces.add(namespace);
      host.fallback ??= own;
      host.isBlocked ||= source.blocksHosts;
      for (const path of http?.paths ?? []) host.routes.push(routeOf(path, source));
    }
  }
  for (const [name, host] of hosts) {
    // The sort is stable, so among equally specific routes the route of the older Ingress stays first.
    host.routes.sort(byExactness(host));
    if (!fallback) continue;
    const { namespace } = fallback;
    if (name === anyHost) host.namespaces.add(namespace);
    if (host.namespaces.has(namespace) || owners.suppliesDefaults(namespace))
      host.fallback ??= host.isBlocked ? { ...fallback, isBlocked: true } : fallback;
  }
  for (const host of hosts.values()) host.guarded = listGuardedRoutes(host);

  const findHost = (written: string): Host | undefined => {
    const name = written.toLowerCase().replace(/\.$/u, '');
    const names = [name, name.replace(/\.localhost$/u, '')];
    // Try the exact host and its name without `.localhost` before any wildcard. An IP address must not match a wildcard
    // such as `*.0.2.1`.
    const candidates = isIP(name) === 0 ? [...names, ...names.map(wildcardFor), anyHost] : [anyHost];
    return hosts.get(candidates.find((one) => hosts.has(one)) ?? anyHost);
  };

  return {
    find({ host, path, probedRegex }, options) {
      const found = findHost(host);
      if (!found) return fallback ?? lastResort;
      if (probedRegex !== undefined) return found.routes.find(({ regex }) => regex === probedRegex);
      return findBackend(found, decodeUnreserved(path), options?.mayRedirect === true);
    },
    namespacesOf(host) {
      const backend = fallback ?? lastResort;
      return findHost(host)?.namespaces ?? (backend && new Set([backend.namespace]));
    },
  };
}

/** The most steps that the regular expressions of a host may take for one request, which is about 0.1 s. */
const stepsMax = 2_000_000;

function findBackend(host: Host, path: string, mayRedirect: boolean): Backend | undefined {
  const { route = host.fallback, groups = [], isTooCostly } = matchRoute(host.routes, path);
  if (route && isTooCostly) return { ...route, isPathRefused: true };
  const { rewriteTarget } = route?.settings ?? {};
  const rewritten = rewriteTarget === undefined ? undefined : expandTarget(rewriteTarget, groups);
  const findGuard = (guarded: readonly Route[]): Route | undefined =>
    findBypassed(path, route?.lenient, guarded) ??
    (route && rewritten && findBypassedByRewrite(host, { route, path: rewritten.path }, guarded));
  const guard =
    findGuard(host.guarded.blocked) ??
    (mayRedirect && !route?.isBlocked && !route?.settings.redirectsToHttps
      ? findGuard(host.guarded.redirecting)
      : undefined);
  if (guard || !route || !rewritten) return guard ?? route;
  return hasParentSegment(rewritten.path) ? { ...route, isPathRefused: true } : { ...route, rewritten };
}

function matchRoute(
  routes: readonly Route[],
  path: string,
): { readonly route?: Route; readonly groups?: readonly string[]; readonly isTooCostly?: true } {
  const [asked, mayMatch] = [partsOf(path), createPrefilter(path)];
  let steps = 0;
  for (const route of routes) {
    const { exact, parts, regex } = route;
    if (regex === undefined) {
      if (exact === undefined ? parts.every((part, i) => part === asked[i]) : exact === path) return { route };
    } else if (mayMatch(route.lenient)) {
      if ((steps += regexPathSteps(regex, path)) > stepsMax) return { route, isTooCostly: true };
      const groups = matchRegexPath(regex, path);
      if (groups) return { route, groups };
    }
  }
  return {};
}

/** Returns the guarded route that protects what a rewritten path would reach in the same Service. */
function findBypassedByRewrite(
  { routes }: Host,
  { route, path }: { readonly route: Route; readonly path: string },
  guarded: readonly Route[],
): Route | undefined {
  const sharesService = ({ namespace, backend }: Route): boolean =>
    namespace === route.namespace && backend.service?.name === route.backend.service?.name;
  const guards = guarded.filter(sharesService).flatMap((guard) => {
    const target = guard.settings.rewriteTarget?.replace(/[$?].*/su, '');
    const behind =
      target === undefined
        ? undefined
        : toPattern({ ...guard, path: target, pathType: 'Prefix' }, { ...guard, isRegex: true });
    return behind ? [guard, { ...guard, lenient: behind }] : guard;
  });
  if (guards.length === 0) return undefined;
  const direct = routes.filter((one) => sharesService(one) && one.regex === undefined && !guarded.includes(one));
  return findBypassed(path, matchRoute(direct, path).route?.lenient, guards);
}

function listGuardedRoutes({ routes, fallback }: Host): GuardedRoutes {
  const all = fallback ? [...routes, fallback] : routes;
  const winners = [...new Map(all.toReversed().map((route) => [describePath(route), route])).values()];
  return {
    blocked: winners
      .filter(({ isBlocked }) => isBlocked)
      .flatMap((route) => (route.pattern ? [route, { ...route, lenient: route.pattern }] : route)),
    redirecting: winners.filter(({ settings }) => settings.redirectsToHttps),
  };
}

export interface Conflict {
  /**
   * The Events to record on the Ingress: `HostConflict` for each host that another namespace owns, and `RouteConflict`
   * for each route that an older Ingress sends to a different backend.
   */
  readonly events: readonly { readonly reason: 'HostConflict' | 'RouteConflict'; readonly message: string }[];
  /** True if all routes of the Ingress are in conflict, so that its backends receive no requests. */
  readonly isTotal: boolean;
}

/**
 * Returns the Ingresses that have a route which `routeTable` ignores because of a conflict, with the details of each
 * conflict.
 */
export function findRouteConflicts(
  ingresses: readonly Ingress[],
  owners: HostOwners,
  blocks: Blocks,
): ReadonlyMap<Ingress, Conflict> {
  const winners = new Map<string, Backend>();
  const conflicts = new Map<Ingress, Conflict>();
  for (const ingress of [...ingresses].sort(byAge)) {
    const { namespace, isBlocked, settings } = routeSourceOf(ingress, blocks);
    const routes = namedRoutes(ingress);
    const events = routes.flatMap(({ host, name, backend }): Conflict['events'] => {
      const refusal = owners.refusal(namespace, host);
      if (refusal !== undefined) return [{ reason: 'HostConflict', message: refusal }];
      if (!backend) return [];
      const winner = winners.get(name) ?? { namespace, backend, ingress, isBlocked, settings };
      winners.set(name, winner);
      const isSame =
        winner.namespace === namespace &&
        winner.isBlocked === isBlocked &&
        deepEqual(winner.settings, settings) &&
        deepEqual(winner.backend, backend);
      if (winner.ingress === ingress || isSame) return [];
      const message = `The older Ingress ${winner.namespace}/${winner.ingress.metadata.name} serves ${name}`;
      return [{ reason: 'RouteConflict', message }];
    });
    if (events.length > 0) conflicts.set(ingress, { events, isTotal: events.length === routes.length });
  }
  return conflicts;
}

interface NamedRoute {
  readonly host: string;
  /** A description of the route for messages. Routes that match the same requests have the same name. */
  readonly name: string;
  /** The route's backend. Undefined for a rule without paths. */
  readonly backend: IngressBackend | undefined;
}

function namedRoutes(ingress: Ingress): readonly NamedRoute[] {
  const { rules = [], defaultBackend } = ingress.spec;
  const { settings } = judgeIngressAnnotations(ingress);
  if (rules.length === 0) return [{ host: anyHost, name: 'the default backend', backend: defaultBackend }];
  return rules.flatMap(({ host = anyHost, http }): readonly NamedRoute[] => {
    if (!http) return [{ host, name: host, backend: undefined }];
    return http.paths.map((path) => {
      const matched = describePath({ ...parsePath(path), regex: regexOf(path, settings) });
      return { host, name: `the ${matched} of ${host || 'any host'}`, backend: path.backend };
    });
  });
}

function routeOf(rule: HTTPIngressPath, source: RouteSource): Route {
  // The expression of a blocked rule is not run, because its `pattern` covers more.
  const regex = source.isBlocked ? undefined : regexOf(rule, source.settings);
  const lenient = (regex !== undefined && toPattern(rule, source)) || toLenientRoute(rule, source.namespace);
  const pattern = source.isBlocked ? toPattern(rule, source) : undefined;
  return { ...source, ...parsePath(rule), regex, backend: rule.backend, lenient, pattern };
}

function regexOf({ path = '/', pathType }: HTTPIngressPath, { usesRegex }: IngressSettings): string | undefined {
  return usesRegex && pathType !== 'Exact' ? path : undefined;
}

function parsePath({ path: written = '/', pathType }: HTTPIngressPath): Pick<Route, 'exact' | 'parts'> {
  const path = decodeUnreserved(written);
  return { parts: partsOf(path), exact: pathType === 'Exact' ? path : undefined };
}

/** An expression without special characters competes with the prefix of the same text. */
function isExpression(regex: string | undefined): regex is string {
  return regex !== undefined && /[^\w/-]/u.test(regex);
}

function describePath({ exact, parts, regex }: Pick<Route, 'exact' | 'parts' | 'regex'>): string {
  if (isExpression(regex)) return `expression ${regex}`;
  return exact === undefined ? `prefix /${parts.join('/')}` : `path ${exact}`;
}

/**
 * As in ingress-nginx, the longer path wins. On a shared host, only the literal beginning of an expression counts, so
 * that padding it takes no route from another namespace.
 */
function byExactness({ namespaces }: Host): (a: Route, b: Route) => number {
  const isExact = (route: Route): number => (route.exact === undefined ? 0 : 1);
  const lengthOf = ({ regex, parts }: Route): number =>
    isExpression(regex) ? regex.length : parts.reduce((sum, part) => sum + 1 + part.length, 0);
  const literalOf = (route: Route): number =>
    namespaces.size > 1 && route.regex !== undefined ? route.lenient.path.length - 0.5 : lengthOf(route);
  return (a, b) => isExact(b) - isExact(a) || literalOf(b) - literalOf(a) || lengthOf(b) - lengthOf(a);
}

function partsOf(path: string): readonly string[] {
  return path.split('/').filter((part) => part !== '');
}
