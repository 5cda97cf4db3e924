/**
 * Finds the backend for the host and path of a request: a pure function of the Ingresses. The most exact host decides, then the most exact
 * path. Only the namespaces that may use a host (`hosts/owners.ts`) get any of its requests.
 *
 *     rules      shop.example.com  Prefix /api      *.example.com  Prefix /      (any host)  Exact /health
 *     shop.example.com/api/items   the first
 *     blog.example.com/            the second; but not example.com, nor a.b.example.com
 *     blog.example.com.localhost/  the second: this alias needs no DNS record
 */
import { isIP } from 'node:net';
import { type HTTPIngressPath, type Ingress, type IngressBackend, deepEqual } from '@flotilla/api';
import { anyHost, byAge, orderedClaims, wildcardFor } from '../hosts/claims.ts';
import { type HostOwners, hostOwners } from '../hosts/owners.ts';
import { decodeUnreserved } from './request-target.ts';

export interface Backend {
  readonly namespace: string;
  readonly backend: IngressBackend;
  readonly ingress: Ingress;
}

export interface Destination {
  readonly host: string;
  readonly path: string;
}

export interface RouteTable {
  /** @returns undefined when no Ingress matches the request. */
  find(request: Destination): Backend | undefined;
  /** The namespaces that get the requests for a host; undefined if none does. */
  namespacesOf(host: string): ReadonlySet<string> | undefined;
}

interface Route extends Backend {
  /** The path's parts, without empty ones. */
  readonly parts: readonly string[];
  /** The path of a rule of type `Exact`; undefined for a prefix. */
  readonly exact: string | undefined;
}

interface Host {
  readonly routes: Route[];
  readonly namespaces: Set<string>;
  fallback: Backend | undefined;
}

/**
 * If two Ingresses may use a host and claim the same path, the older one wins.
 * @param owners Default: each host belongs to the namespace of its oldest Ingress.
 */
export function routeTable(
  ingresses: readonly Ingress[],
  owners: HostOwners = hostOwners(orderedClaims(ingresses, new Map())),
): RouteTable {
  const hosts = new Map<string, Host>();
  /** For hosts that no rule names. An Ingress without rules is made for them, so it comes first. */
  let fallback: Backend | undefined;
  let lastResort: Backend | undefined;
  for (const ingress of [...ingresses].sort(byAge)) {
    const { namespace = '' } = ingress.metadata;
    const { rules = [], defaultBackend } = ingress.spec;
    const mayUse = (host: string): boolean => owners.refusal(namespace, host) === undefined;
    const own = defaultBackend && { namespace, backend: defaultBackend, ingress };
    if (own && mayUse(anyHost)) {
      if (rules.length === 0) fallback ??= own;
      lastResort ??= own;
    }
    for (const { host: name = anyHost, http } of rules) {
      if (!mayUse(name)) continue;
      const host: Host = hosts.get(name) ?? { routes: [], namespaces: new Set(), fallback: undefined };
      hosts.set(name, host);
      host.namespaces.add(namespace);
      host.fallback ??= own;
      for (const path of http?.paths ?? []) host.routes.push(routeOf(path, ingress));
    }
  }
  for (const [name, host] of hosts) {
    // The sort keeps the order of equals: the older one stays first.
    host.routes.sort(byExactness);
    if (!fallback) continue;
    const { namespace } = fallback;
    if (name === anyHost) host.namespaces.add(namespace);
    if (host.namespaces.has(namespace) || owners.suppliesDefaults(namespace)) host.fallback ??= fallback;
  }

  const findHost = (written: string): Host | undefined => {
    const name = written.toLowerCase().replace(/\.$/u, '');
    const names = [name, name.replace(/\.localhost$/u, '')];
    // No wildcard goes before the alias of an exact host, and none, such as `*.0.2.1`, matches an IP address.
    const candidates = isIP(name) === 0 ? [...names, ...names.map(wildcardFor), anyHost] : [anyHost];
    return hosts.get(candidates.find((one) => hosts.has(one)) ?? anyHost);
  };

  return {
    find({ host, path: written }) {
      const found = findHost(host);
      if (!found) return fallback ?? lastResort;
      const path = decodeUnreserved(written);
      const parts = partsOf(path);
      return found.routes.find((one) => matches(one, path, parts)) ?? found.fallback;
    },
    namespacesOf(host) {
      const backend = fallback ?? lastResort;
      return findHost(host)?.namespaces ?? (backend && new Set([backend.namespace]));
    },
  };
}

export interface Conflict {
  /** `HostConflict` for each host of another namespace, and `RouteConflict` for each route that an older Ingress sends elsewhere. */
  readonly events: readonly { readonly reason: 'HostConflict' | 'RouteConflict'; readonly message: string }[];
  /** True if the Ingress has no other route, so that its backends get no request. */
  readonly isTotal: boolean;
}

/** The Ingresses that lose a route in `routeTable`. */
export function findRouteConflicts(ingresses: readonly Ingress[], owners: HostOwners): ReadonlyMap<Ingress, Conflict> {
  const winners = new Map<string, Backend>();
  const conflicts = new Map<Ingress, Conflict>();
  for (const ingress of [...ingresses].sort(byAge)) {
    const { namespace = '' } = ingress.metadata;
    const routes = namedRoutes(ingress);
    const events = routes.flatMap(({ host, name, backend }): Conflict['events'] => {
      const refusal = owners.refusal(namespace, host);
      if (refusal !== undefined) return [{ reason: 'HostConflict', message: refusal }];
      if (!backend) return [];
      const winner = winners.get(name) ?? { namespace, backend, ingress };
      winners.set(name, winner);
      if (winner.ingress === ingress || (winner.namespace === namespace && deepEqual(winner.backend, backend)))
        return [];
      const message = `The older Ingress ${winner.namespace}/${winner.ingress.metadata.name} serves ${name}`;
      return [{ reason: 'RouteConflict', message }];
    });
    if (events.length > 0) conflicts.set(ingress, { events, isTotal: events.length === routes.length });
  }
  return conflicts;
}

interface NamedRoute {
  readonly host: string;
  /** Equal for routes that match the same requests. */
  readonly name: string;
  /** Undefined for a rule without paths. */
  readonly backend: IngressBackend | undefined;
}

function namedRoutes(ingress: Ingress): readonly NamedRoute[] {
  const { rules = [], defaultBackend } = ingress.spec;
  if (rules.length === 0) return [{ host: anyHost, name: 'the default backend', backend: defaultBackend }];
  return rules.flatMap(({ host = anyHost, http }): readonly NamedRoute[] => {
    if (!http) return [{ host, name: host, backend: undefined }];
    return http.paths.map((path) => {
      const { exact, parts, backend } = routeOf(path, ingress);
      const matched = exact === undefined ? `prefix /${parts.join('/')}` : `path ${exact}`;
      return { host, name: `the ${matched} of ${host || 'any host'}`, backend };
    });
  });
}

function routeOf({ path: written = '/', pathType, backend }: HTTPIngressPath, ingress: Ingress): Route {
  const path = decodeUnreserved(written);
  const { namespace = '' } = ingress.metadata;
  return { namespace, backend, ingress, parts: partsOf(path), exact: pathType === 'Exact' ? path : undefined };
}

function matches({ exact, parts }: Route, path: string, asked: readonly string[]): boolean {
  return exact === undefined ? parts.every((part, i) => part === asked[i]) : exact === path;
}

function byExactness(a: Route, b: Route): number {
  const isExact = (route: Route): number => (route.exact === undefined ? 0 : 1);
  return isExact(b) - isExact(a) || b.parts.length - a.parts.length;
}

function partsOf(path: string): readonly string[] {
  return path.split('/').filter((part) => part !== '');
}
