/**
 * Determines the order in which namespaces started to use a host. A namespace's use of a host is called a claim. The
 * age of an Ingress does not give that order, because its hosts can be edited. So each claim is assigned a position
 * when it is first seen, and the position is persisted (`records.ts`).
 *
 * A new position is higher than the position of every overlapping claim. Two claims overlap if they have the same host,
 * or if one is a wildcard that matches the other.
 *
 *     shop   shop.example.com   1
 *     apps   *.example.com      2   overlaps the claim of shop
 *     blog   blog.example.com   3   overlaps the claim of apps
 *
 * A claim outlives its last rule while a later overlapping claim of another namespace exists. Otherwise, a namespace
 * could wait for a host, and would get it for good when the owner deletes and recreates an Ingress.
 *
 * No clock is involved, so all controllers compute the same positions from the same objects.
 */
import type { Ingress } from '@flotilla/api';

/** The host key for requests whose host matches no rule. Rules without a host and default backends claim this key. */
export const anyHost = '';

export interface Claim {
  readonly namespace: string;
  /** The claimed host, normalized by `hostKey`. */
  readonly host: string;
  /**
   * The order in which this namespace claimed the host, relative to other claims on the same host or a matching
   * wildcard. Lower means earlier. Undefined until a position has been persisted.
   */
  readonly position: number | undefined;
  /** True if no Ingress of the namespace uses the host any more. */
  readonly isUnused?: true;
}

/**
 * The persisted order in which namespaces started to use hosts. It maps each namespace, and then each host key, to a
 * position in that order.
 */
export type HostRecords = ReadonlyMap<string, ReadonlyMap<string, number>>;

/**
 * Returns the key under which a host is claimed: the host without `.localhost` suffixes, because `HOST.localhost` is an
 * alias of `HOST`.
 */
export function hostKey(host: string): string {
  let key = host;
  while (key.endsWith('.localhost')) key = key.slice(0, -'.localhost'.length);
  return key;
}

/**
 * Returns the wildcard that matches a host, e.g. `*.example.com` for `shop.example.com`. A wildcard is returned
 * unchanged.
 */
export function wildcardFor(host: string): string {
  return host.replace(/^[^.]+/u, '*');
}

/**
 * Returns the host keys that an Ingress claims. TLS hosts do not count, because a wildcard certificate is often used
 * for just one host.
 */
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
 * Returns all host claims (a claim is one namespace's use of a host), earliest first. `records` holds the persisted
 * order of the claims. Claims that are not in it come last, ordered by the age of their Ingresses. An edited Ingress
 * counts as new in that ordering if its namespace has an entry in `records`, because that entry would already list any
 * host that the Ingress had before the edit.
 */
export function orderedClaims(ingresses: readonly Ingress[], records: HostRecords): readonly Claim[] {
  const editedRank = ({ metadata: { namespace = '', generation = 1 } }: Ingress): number =>
    Number(generation > 1 && records.has(namespace));
  const claims = new Map<string, Claim>();
  for (const ingress of [...ingresses].sort((a, b) => editedRank(a) - editedRank(b) || byAge(a, b))) {
    const { namespace = '' } = ingress.metadata;
    // Setting an existing key does not move it in the map, so a host keeps the rank of the first Ingress in the
    // namespace that claims it.
    for (const host of claimedHosts(ingress))
      claims.set(`${namespace} ${host}`, { namespace, host, position: records.get(namespace)?.get(host) });
  }
  const last = Number.MAX_SAFE_INTEGER;
  const all = [...claims.values(), ...contestedUnusedClaims(claims, records)];
  return all.sort((a, b) => (a.position ?? last) - (b.position ?? last));
}

/**
 * Returns the recorded claims that have no rule left, and that a later recorded claim of another namespace overlaps.
 * @param used the claims that have a rule, by namespace and host
 */
function contestedUnusedClaims(used: ReadonlyMap<string, Claim>, records: HostRecords): readonly Claim[] {
  const [byHost, byWildcard] = [new Map<string, Claim[]>(), new Map<string, Claim[]>()];
  const add = (index: Map<string, Claim[]>, key: string, claim: Claim): void =>
    void (index.get(key)?.push(claim) ?? index.set(key, [claim]));
  for (const claim of used.values()) {
    add(byHost, claim.host, claim);
    add(byWildcard, wildcardFor(claim.host), claim);
  }
  return [...records].flatMap(([namespace, record]) =>
    [...record].flatMap(([host, position]): readonly Claim[] => {
      if (used.has(`${namespace} ${host}`)) return [];
      const isRival = (other: Claim): boolean => other.namespace !== namespace && (other.position ?? 0) > position;
      const isContested = overlapping(host, { byHost, byWildcard }).some((claims) => claims.some(isRival));
      return isContested ? [{ namespace, host, position, isUnused: true }] : [];
    }),
  );
}

/** Returns the entries for the claims that overlap a host, from indexes by host and by the wildcard that matches it. */
function overlapping<T>(
  host: string,
  { byHost, byWildcard }: Readonly<Record<'byHost' | 'byWildcard', ReadonlyMap<string, T>>>,
): readonly T[] {
  const wildcard = wildcardFor(host);
  const entries = host === wildcard ? [byWildcard.get(host)] : [byHost.get(host), byHost.get(wildcard)];
  return entries.filter((entry) => entry !== undefined);
}

/**
 * Returns the records to persist next, which store the order in which namespaces claimed hosts. Hosts without a
 * claim are removed, and new claims get a position in that order. A claim gets its position only after all earlier overlapping
 * claims have been persisted. Otherwise a controller that wrote only the later record and then stopped would reverse
 * the order of the claims.
 */
export function nextRecords(claims: readonly Claim[]): HostRecords {
  const records = new Map<string, Map<string, number>>();
  /** Summaries of the claims processed so far, indexed by their host and by the wildcard that matches their host. */
  const [byHost, byWildcard] = [new Map<string, Queue>(), new Map<string, Queue>()];
  for (const claim of claims) {
    const { namespace, host } = claim;
    const wildcard = wildcardFor(host);
    const queues = overlapping(host, { byHost, byWildcard });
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
  /**
   * The highest persisted position among the claims in this queue. A higher position means that the host was claimed
   * later.
   */
  last: number;
  /** The namespaces that have a claim in this queue whose position has not been persisted yet. */
  readonly unrecorded: Set<string>;
}

function enqueue(known: Queue | undefined, { namespace, position }: Claim): Queue {
  const queue = known ?? { last: 0, unrecorded: new Set() };
  if (position === undefined) queue.unrecorded.add(namespace);
  else queue.last = Math.max(queue.last, position);
  return queue;
}
