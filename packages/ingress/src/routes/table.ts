/**
 * Finds the backend for the host and path of a request: a pure function of the Ingresses. The most exact host decides, then the most exact
 * path.
 *
 *     rules      shop.example.com  Prefix /api      *.example.com  Prefix /      (any host)  Exact /health
 *     shop.example.com/api/items   the first
 *     blog.example.com/            the second; but not example.com, nor a.b.example.com
 *     blog.example.com.localhost/  the second: this alias needs no DNS record
 */
import { type HTTPIngressPath, type Ingress, type IngressBackend, deepEqual } from '@flotilla/api';
import { unescaped } from './request-target.ts';

export interface Backend {
  readonly namespace: string;
  readonly backend: IngressBackend;
}

export interface Destination {
  readonly host: string;
  readonly path: string;
}

export interface RouteTable {
  /** @returns undefined when no Ingress matches the request. */
  find(request: Destination): Backend | undefined;
}

interface Route extends Backend {
  /** The path's parts, without empty ones. */
  readonly parts: readonly string[];
  /** The path of a rule of type `Exact`; undefined for a prefix. */
  readonly exact: string | undefined;
}

interface Host {
  readonly routes: Route[];
  fallback: Backend | undefined;
}

/** If two Ingresses claim the same host and path, the older one wins. */
export function routeTable(ingresses: readonly Ingress[]): RouteTable {
  const hosts = new Map<string, Host>();
  /** For hosts that no rule names. An Ingress without rules is made for them, so it comes first. */
  let fallback: Backend | undefined;
  let lastResort: Backend | undefined;
  for (const { metadata, spec } of [...ingresses].sort(byAge)) {
    const { namespace = '' } = metadata;
    const { rules = [], defaultBackend } = spec;
    const own = defaultBackend && { namespace, backend: defaultBackend };
    if (rules.length === 0) fallback ??= own;
    lastResort ??= own;
    for (const { host: name = '', http } of rules) {
      const host = hosts.get(name) ?? { routes: [], fallback: undefined };
      hosts.set(name, host);
      host.fallback ??= own;
      for (const path of http?.paths ?? []) host.routes.push(routeOf(path, namespace));
    }
  }
  // The sort keeps the order of equals: the older one stays first.
  for (const { routes } of hosts.values()) routes.sort(byExactness);
  const hostNamed = (name: string): Host | undefined => hosts.get(name) ?? hosts.get(name.replace(/^[^.]+/u, '*'));

  return {
    find({ host, path: written }) {
      const name = host.toLowerCase().replace(/\.$/u, '');
      const path = unescaped(written);
      const found = hostNamed(name) ?? hostNamed(name.replace(/\.localhost$/u, '')) ?? hosts.get('');
      const parts = partsOf(path);
      const route = found?.routes.find((one) => matches(one, path, parts));
      return route ?? found?.fallback ?? fallback ?? (found ? undefined : lastResort);
    },
  };
}

export interface Conflict {
  /** A sentence for each route that an older Ingress sends to another backend. */
  readonly messages: readonly string[];
  /** True if the Ingress has no other route, so that its backends get no request. */
  readonly isTotal: boolean;
}

/** The Ingresses that lose a route in `routeTable`. */
export function conflictsOf(ingresses: readonly Ingress[]): ReadonlyMap<Ingress, Conflict> {
  const winners = new Map<string, Backend & { readonly ingress: Ingress }>();
  const conflicts = new Map<Ingress, Conflict>();
  for (const ingress of [...ingresses].sort(byAge)) {
    const claims = claimsOf(ingress);
    const messages = claims.flatMap(([route, { namespace, backend }]) => {
      const winner = winners.get(route) ?? { namespace, backend, ingress };
      winners.set(route, winner);
      const isSame =
        winner.ingress === ingress || (winner.namespace === namespace && deepEqual(winner.backend, backend));
      return isSame ? [] : `The older Ingress ${winner.namespace}/${winner.ingress.metadata.name} serves ${route}`;
    });
    if (messages.length > 0) conflicts.set(ingress, { messages, isTotal: messages.length === claims.length });
  }
  return conflicts;
}

/** Each route of an Ingress, under a name that is equal for routes that match the same requests. */
function claimsOf({ metadata: { namespace = '' }, spec }: Ingress): readonly (readonly [string, Backend])[] {
  const { rules = [], defaultBackend: backend } = spec;
  if (rules.length === 0 && backend) return [['the default backend', { namespace, backend }]];
  return rules.flatMap(({ host = '', http }) =>
    (http?.paths ?? []).map((path) => {
      const route = routeOf(path, namespace);
      const matched = route.exact === undefined ? `prefix /${route.parts.join('/')}` : `path ${route.exact}`;
      return [`the ${matched} of ${host || 'any host'}`, route] as const;
    }),
  );
}

function routeOf({ path: written = '/', pathType, backend }: HTTPIngressPath, namespace: string): Route {
  const path = unescaped(written);
  return { namespace, backend, parts: partsOf(path), exact: pathType === 'Exact' ? path : undefined };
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

export function byAge(a: Ingress, b: Ingress): number {
  const [first = '', second = ''] = [a, b].map(
    ({ metadata }) => `${metadata.creationTimestamp ?? ''} ${metadata.uid ?? ''}`,
  );
  return first < second ? -1 : 1;
}
