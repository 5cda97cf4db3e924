/**
 * The traffic that NetworkPolicies allow to and from a pod, as plain numbers: all ports or some ports for each range of addresses. Ranges
 * never overlap, because sets of nftables don't accept overlapping ranges.
 */
import { type Range, merged } from '../table/ranges.ts';

export interface Permission {
  readonly peers: readonly Range[];
  /** Undefined: all ports of all protocols. */
  readonly ports: readonly PortPermission[] | undefined;
}

export interface PortPermission {
  /** E.g. `TCP`. */
  readonly protocol: string;
  readonly ports: Range;
}

export interface Allowed {
  /** The peers that may use all ports. */
  readonly all: readonly Range[];
  readonly some: readonly { readonly peers: Range; readonly protocol: string; readonly ports: Range }[];
}

export function allowedBy(permissions: readonly Permission[]): Allowed {
  const all = merged(permissions.filter(({ ports }) => !ports).flatMap(({ peers }) => peers));
  const byProtocol = new Map<string, { readonly peers: readonly Range[]; readonly ports: Range }[]>();
  for (const { peers, ports = [] } of permissions) {
    for (const { protocol, ports: range } of ports) {
      const rules = byProtocol.get(protocol) ?? [];
      byProtocol.set(protocol, rules);
      rules.push({ peers: merged(peers), ports: range });
    }
  }
  const some = [...byProtocol].flatMap(([protocol, rules]) =>
    pieces(rules.flatMap(({ peers }) => peers)).flatMap((piece) => {
      const holding = rules.filter(({ peers }) =>
        peers.some(({ first, last }) => first <= piece.first && piece.last <= last),
      );
      return merged(holding.map(({ ports }) => ports)).map((ports) => ({ peers: piece, protocol, ports }));
    }),
  );
  return { all, some: joined(some) };
}

/** Cuts ranges where any of them begins or ends: each piece lies wholly in a range, or wholly outside. */
function pieces(ranges: readonly Range[]): readonly Range[] {
  const starts = [...new Set(ranges.flatMap(({ first, last }) => [first, last + 1n]))].sort((a, b) => (a < b ? -1 : 1));
  return starts.slice(0, -1).map((first, i) => ({ first, last: (starts[i + 1] ?? first) - 1n }));
}

/** Joins neighbouring ranges that have the same ports. */
function joined(some: Allowed['some']): Allowed['some'] {
  const byPorts = new Map<string, { readonly protocol: string; readonly ports: Range; readonly peers: Range[] }>();
  for (const { peers, protocol, ports } of some) {
    const key = `${protocol} ${ports.first} ${ports.last}`;
    const known = byPorts.get(key) ?? { protocol, ports, peers: [] };
    byPorts.set(key, known);
    known.peers.push(peers);
  }
  return [...byPorts.values()].flatMap(({ protocol, ports, peers }) =>
    merged(peers).map((range) => ({ peers: range, protocol, ports })),
  );
}
