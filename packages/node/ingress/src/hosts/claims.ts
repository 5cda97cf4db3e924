/**
 * Orders the namespaces that use a host by who used it first. The age of an Ingress does not show that, because its hosts can be
 * edited. So each claim gets a position when it is first seen, and that position is recorded (`records.ts`).
 *
 * A new position is higher than that of every claim that it overlaps: the same host, or a wildcard and a host that it matches.
 *
 *     shop   shop.example.com   1
 *     apps   *.example.com      2   overlaps the claim of shop
 *     blog   blog.example.com   3   overlaps the claim of apps
 *
 * No clock is involved, so all controllers compute the same positions from the same objects.
 */
import type { Ingress } from '@flotilla/api';

/** The key of the requests whose host no rule names. Rules without a host and default backends claim them. */
export const anyHost = '';

export interface Claim {
  readonly namespace: string;
  /** A result of `hostKey`. */
  readonly host: string;
  /** Undefined until it is recorded. */
  readonly position: number | undefined;
}

/** Namespace → host key → position. */
export type HostRecords = ReadonlyMap<string, ReadonlyMap<string, number>>;

/** `HOST.localhost` is an alias of `HOST`, so both have the same key. */
export function hostKey(host: string): string {
  let key = host;
  while (key.endsWith('.localhost')) key = key.slice(0, -'.localhost'.length);
  return key;
}

/** The wildcard that matches a host. A wildcard is returned unchanged. */
export function wildcardFor(host: string): string {
  return host.replace(/^[^.]+/u, '*');
}

/** The host keys of an Ingress. Its TLS hosts claim nothing, because a wildcard certificate often serves a single host. */
export function claimedHosts({ spec: { rules = [], defaultBackend } }: Ingress): readonly string[] {
  return [...rules.map(({ host = anyHost }) => hostKey(host)), ...(defaultBackend ? [anyHost] : [])];
}

export function byAge(a: Ingress, b: Ingress): number {
  const [first = '', second = ''] = [a, b].map(
    ({ metadata }) => `${metadata.creationTimestamp ?? ''} ${metadata.uid ?? ''}`,
  );
  return first < second ? -1 : 1;
}

/**
 * Returns all claims, the earliest first. Those without a position come last, by the age of their Ingresses. Among them, an edited
 * Ingress counts as new if its namespace has a record, because that record would have listed an old host.
 */
export function orderedClaims(ingresses: readonly Ingress[], records: HostRecords): readonly Claim[] {
  const editedRank = ({ metadata: { namespace = '', generation = 1 } }: Ingress): number =>
    Number(generation > 1 && records.has(namespace));
  const claims = new Map<string, Claim>();
  for (const ingress of [...ingresses].sort((a, b) => editedRank(a) - editedRank(b) || byAge(a, b))) {
    const { namespace = '' } = ingress.metadata;
    // A key that is set again keeps its place in the map.
    for (const host of claimedHosts(ingress))
      claims.set(`${namespace} ${host}`, { namespace, host, position: records.get(namespace)?.get(host) });
  }
  const last = Number.MAX_SAFE_INTEGER;
  return [...claims.values()].sort((a, b) => (a.position ?? last) - (b.position ?? last));
}

/**
 * Returns the records as they should be after the next write: without the hosts that are no longer used, and with new positions.
 * A claim waits for its position until the earlier claims that it overlaps are recorded. Otherwise a controller that wrote only the
 * later record, and then stopped, would have reversed their order.
 */
export function nextRecords(claims: readonly Claim[]): HostRecords {
  const records = new Map<string, Map<string, number>>();
  /** The claims so far: by their host, and by the wildcard that matches their host. */
  const [byHost, byWildcard] = [new Map<string, Queue>(), new Map<string, Queue>()];
  for (const claim of claims) {
    const { namespace, host } = claim;
    const wildcard = wildcardFor(host);
    const overlapped = host === wildcard ? [byWildcard.get(host)] : [byHost.get(host), byHost.get(wildcard)];
    const queues = overlapped.filter((queue) => queue !== undefined);
    const mustWait = queues.some(({ unrecorded }) => unrecorded.size > Number(unrecorded.has(namespace)));
    const position = claim.position ?? (mustWait ? undefined : Math.max(0, ...queues.map(({ last }) => last)) + 1);
    const record = records.get(namespace) ?? new Map<string, number>();
    records.set(namespace, position === undefined ? record : record.set(host, position));
    byHost.set(host, enqueue(byHost.get(host), claim));
    byWildcard.set(wildcard, enqueue(byWildcard.get(wildcard), claim));
  }
  return records;
}

interface Queue {
  /** The highest recorded position. */
  last: number;
  /** The namespaces whose claims have no position yet. */
  readonly unrecorded: Set<string>;
}

function enqueue(known: Queue | undefined, { namespace, position }: Claim): Queue {
  const queue = known ?? { last: 0, unrecorded: new Set() };
  if (position === undefined) queue.unrecorded.add(namespace);
  else queue.last = Math.max(queue.last, position);
  return queue;
}
