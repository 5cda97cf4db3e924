/**
 * Translates the route table into nftables rules. For the first packet of a connection, the `services` map selects a
 * chain according to the Service's number of endpoints. That chain picks a random endpoint number and looks up its
 * address in the `endpoints` map. So the cost per packet is the same for 10,000 Services as for ten, and a Service adds
 * only a few map elements and no rules:
 *
 *     services    10.96.0.7 . tcp . 80          → goto choose-2-from-32768
 *     endpoints   10.96.0.7 . tcp . 80 . 32768  → 10.244.0.3 . 8080
 *                 10.96.0.7 . tcp . 80 . 32769  → 10.244.1.5 . 8080
 *
 * The endpoint number is stored as the conntrack mark, and its high bits pass properties of the route to later rules. A
 * Service with session affinity gets dedicated chains, because each endpoint needs a set of its clients. Routes that
 * cover all ports of an address use similar maps, named `any-…`, whose keys have no protocol and port.
 */
import { createHash } from 'node:crypto';
import { type IpFamily, ipFamilyOf, memoizedWeakly } from '@flotilla/base';
import { firewallMarks } from '@flotilla/linux';
import { addressRanges, addressText, mergeRanges } from '../table/ranges.ts';
import { type Endpoint, type Route, type RouteTable, placeText } from '../table/route.ts';
import { hasChoiceMark } from './dead-endpoints.ts';
import type { NftTableOptions } from './nft-table.ts';
import { type FamilySyntax, type Part, familySyntax } from './ruleset.ts';

/**
 * A route's endpoints are numbered, and the chosen number is stored as a connection's conntrack mark. The numbers for
 * in-cluster clients start at this value if external clients of the route use different endpoints.
 */
const insideNumbers = 0x2000;
/**
 * The number of a connection's chosen endpoint is stored as its conntrack mark. The numbers start at this value for
 * connections that are masqueraded to this node's address, so that replies return through this node. Connections from
 * the node's own pods are not masqueraded: their replies return through the node anyway, and a NetworkPolicy must not
 * mistake them for traffic from the node.
 */
export const hiddenNumbers = 0x4000;

/**
 * The first rule of every DNAT chain. It postpones DNAT for an external connection until the machine's firewall has
 * checked the original destination.
 */
const holdForFirewall = `ct mark & ${firewallMarks.unchecked} != 0 ct mark set ${firewallMarks.held} accept`;

/** Returns the name and the fixed chains, sets and maps of the Service table for one IP family. */
export function serviceTableOptions(family: IpFamily): NftTableOptions {
  const syntax = familySyntax[family];
  return { table: `${syntax.ip} flotilla-services`, skeleton: skeleton(syntax) };
}

export function destinationOf({ ip, protocol }: FamilySyntax): string {
  return `${ip} daddr . ${protocol} . th dport`;
}

function skeleton(syntax: FamilySyntax): string {
  const { ip, address } = syntax;
  const destination = destinationOf(syntax);
  const destinationType = `${address} . inet_proto . inet_service`;
  return `
map services { type ${destinationType} : verdict; }
map inside { type ${destinationType} : verdict; }
map endpoints { type ${destinationType} . mark : ${address} . inet_service; }
set refused { type ${destinationType}; }
map any-services { type ${address} : verdict; }
map any-endpoints { type ${address} . mark : ${address}; }
set any-refused { type ${address}; }
map limited { type ${destinationType} : verdict; }
set cluster { type ${address}; flags interval; }
set addresses { type ${address}; }
set themselves { type ${address} . ${address}; }
chain ignore { drop; }
chain refuse {
  meta l4proto tcp reject with tcp reset
  reject
}
chain arriving {
  type filter hook prerouting priority -110
  ct state new ${destination} vmap @limited
}
chain unserved {
  ${destination} @refused goto refuse
  ${ip} daddr @any-refused goto refuse
}
chain ending { type filter hook input priority 0; ct state new goto unserved; }
chain passing { type filter hook forward priority 0; ct state new goto unserved; }
chain leaving { type filter hook output priority 0; ct state new goto unserved; }
chain from-outside {
  type nat hook prerouting priority -100
  ${ip} saddr @cluster ${destination} vmap @inside
  ${destination} vmap @services
  ${ip} daddr vmap @any-services
}
chain from-here {
  type nat hook output priority -100
  ${destination} vmap @inside
  ${destination} vmap @services
  ${ip} daddr vmap @any-services
}
chain hide-client {
  iifname "pod*" ${ip} saddr @cluster accept
  iifname "veth*" ${ip} saddr @cluster accept
  masquerade
}
chain on-the-way {
  type nat hook postrouting priority 100
  ${ip} saddr . ${ip} daddr @themselves masquerade
  ${ip} saddr @addresses masquerade
  ct mark & ${hiddenNumbers} == ${hiddenNumbers} goto hide-client
}`;
}

/**
 * Caches the nftables part of each route. The cache works by identity, because an unchanged route is the same object as
 * before.
 */
const known = new WeakMap<Route, { readonly part: Part; readonly isAffine: boolean }>();

/**
 * Maximum number of session affinity sets per namespace. Each endpoint of a route with session affinity needs one set,
 * and the run time of `nft` grows with the square of the number of sets.
 */
const affinitySetsPerNamespace = 2_000;

export interface ServiceRulesetOptions {
  /** The IP family of the table. Routes whose address belongs to the other family are skipped. */
  readonly family: IpFamily;
  /** The cluster's pod CIDRs. Connections from these ranges count as in-cluster traffic. */
  readonly clusterRanges: readonly string[];
  /**
   * Called when a route starts being served without session affinity, because its namespace has exceeded the limit on
   * affinity sets.
   */
  readonly onAffinityDropped?: (route: Route, why: string) => void;
}

export function serviceRuleset(table: RouteTable, options: ServiceRulesetOptions): readonly Part[] {
  const { family, clusterRanges, onAffinityDropped } = options;
  const ranges = mergeRanges(clusterRanges.flatMap((cidr) => addressRanges(cidr, family)));
  const elements = ranges.map((range) => ['cluster', addressText(range, family), ''] as const);
  const parts: Part[] = [{ sets: new Map(), chains: new Map(), elements }];
  const affinitySets = new Map<string | undefined, number>();
  const fitsAffinity = ({ owner: { metadata }, endpoints, insideEndpoints = [] }: Route): boolean => {
    const count = (affinitySets.get(metadata.namespace) ?? 0) + endpoints.length + insideEndpoints.length;
    if (count <= affinitySetsPerNamespace) affinitySets.set(metadata.namespace, count);
    return count <= affinitySetsPerNamespace;
  };
  for (const route of table.values()) {
    if (ipFamilyOf(route.host) !== family) continue;
    const isAffine = route.affinityMs !== undefined && fitsAffinity(route);
    let entry = known.get(route);
    if (entry?.isAffine !== isAffine) {
      const isDropped = !isAffine && route.affinityMs !== undefined;
      const served = isDropped ? { ...route, affinityMs: undefined } : route;
      known.set(route, (entry = { isAffine, part: route.protocol === 'ANY' ? anyPortPartOf(route) : partOf(served) }));
      if (isDropped)
        onAffinityDropped?.(
          route,
          `the Service ports of one namespace may have at most ${affinitySetsPerNamespace} endpoints with session affinity in total`,
        );
    }
    parts.push(entry.part);
    if (route.sourceRanges) parts.push(sourceCheckOf(route.sourceRanges)[family].part);
  }
  return parts;
}

/**
 * Returns, for each IP family, the chain that drops clients outside the given source ranges. All ports of a Service
 * share the chain, so the table grows with the sum of ports and ranges instead of their product.
 */
const sourceCheckOf = memoizedWeakly((cidrs: readonly string[]) => {
  const checkFor = (family: IpFamily): { readonly chain: string; readonly part: Part } => {
    const { ip, address } = familySyntax[family];
    const ranges = mergeRanges(cidrs.flatMap((cidr) => addressRanges(cidr, family))).map((range) =>
      addressText(range, family),
    );
    const id = createHash('sha256').update(ranges.join()).digest('hex').slice(0, 32);
    const [set, chain] = [`sources-${id}`, `admit-${id}`];
    const part = {
      sets: new Map([[set, `type ${address}; flags interval;`]]),
      chains: new Map([[chain, [`${ip} saddr != @${set} drop`]]]),
      elements: ranges.map((range) => [set, range, ''] as const),
    };
    return { chain, part };
  };
  return { IPv4: checkFor('IPv4'), IPv6: checkFor('IPv6') };
});

/**
 * Returns the set elements that masquerade hairpin traffic, where a pod reaches itself through a Service. Endpoints on
 * other nodes are skipped, because their hairpin traffic does not pass through this node.
 */
function hairpinsOf(endpoints: readonly Endpoint[]): Part['elements'] {
  return endpoints.flatMap(({ address, isElsewhere }) =>
    isElsewhere === true ? [] : [['themselves', `${address} . ${address}`, ''] as const],
  );
}

function anyPortPartOf({ host, endpoints }: Route): Part {
  if (endpoints.length === 0) return { sets: new Map(), chains: new Map(), elements: [['any-refused', host, '']] };
  const { ip } = familySyntax[ipFamilyOf(host)];
  const firstNumber = endpoints.length > 1 ? hasChoiceMark : 0;
  const name = `any-choose-${endpoints.length}`;
  const rules = [
    holdForFirewall,
    `ct mark set numgen random mod ${endpoints.length} offset ${firstNumber}`,
    `dnat ${ip} to ${ip} daddr . ct mark map @any-endpoints`,
  ];
  return {
    sets: new Map(),
    chains: new Map([[name, rules]]),
    elements: [
      ['any-services', host, `goto ${name}`],
      ['addresses', host, ''],
      ...endpoints.map(({ address }, i) => ['any-endpoints', `${host} . ${firstNumber + i}`, address] as const),
      ...hairpinsOf(endpoints),
    ],
  };
}

interface Affinity {
  readonly timeoutMs: number;
  /** The conntrack mark to set on the route's connections. */
  readonly mark: number;
}

function partOf(route: Route): Part {
  const { kind, protocol, host, port, endpoints, insideEndpoints = [], sourceRanges, affinityMs } = route;
  const family = ipFamilyOf(host);
  const { ip, address: addressType } = familySyntax[family];
  const key = `${host} . ${protocol.toLowerCase()} . ${port}`;
  const sets = new Map<string, string>();
  const chains = new Map<string, readonly string[]>();
  const elements = [...hairpinsOf([...endpoints, ...insideEndpoints])];

  const choose = (places: readonly Endpoint[], firstNumber: number): string => {
    const name = `choose-${places.length}-from-${firstNumber}`;
    chains.set(name, [
      holdForFirewall,
      `ct mark set numgen random mod ${places.length} offset ${firstNumber}`,
      `dnat ${ip} to ${destinationOf(familySyntax[family])} . ct mark map @endpoints`,
    ]);
    places.forEach(({ address, port: number }, i) => {
      elements.push(['endpoints', `${key} . ${firstNumber + i}`, `${address} . ${number}`]);
    });
    return `goto ${name}`;
  };
  const remember = (among: readonly Endpoint[], { timeoutMs, mark }: Affinity): string => {
    // Name the route's session affinity chain, without colons, which nftables does not allow in names. The conntrack
    // mark is part of the name so that in-cluster and external clients get separate chains. `hasChoiceMark` is masked
    // out so that the name does not change when a second endpoint is added.
    const name = `affine-${key.replaceAll(' . ', '-')}-${mark & ~hasChoiceMark}`.replaceAll(':', '_');
    const places = among.map(({ address, port: number }) => ({
      id: `${name}-${address.replaceAll(':', '_')}-${number}`,
      address,
      number,
    }));
    for (const { id, address, number } of places) {
      // The set is declared without a size, because with an explicit size the kernel immediately allocates 2 MB per
      // set. By default the kernel limits such a set to 65,535 clients.
      sets.set(`seen-${id}`, `type ${addressType}; flags dynamic,timeout;`);
      chains.set(`to-${id}`, [
        `update @seen-${id} { ${ip} saddr timeout ${Math.ceil(timeoutMs / 1000)}s }`,
        `ct mark set ${mark}`,
        `meta l4proto ${protocol.toLowerCase()} dnat to ${placeText({ host: address, port: number })}`,
      ]);
    }
    chains.set(name, [
      holdForFirewall,
      ...places.map(({ id }) => `${ip} saddr @seen-${id} goto to-${id}`),
      `numgen random mod ${places.length} vmap { ${places.map(({ id }, i) => `${i} : goto to-${id}`).join(', ')} }`,
    ]);
    return `goto ${name}`;
  };
  const verdictFor = (places: readonly Endpoint[], firstNumber: number): string => {
    const mark = places.length > 1 ? firstNumber | hasChoiceMark : firstNumber;
    return affinityMs === undefined ? choose(places, mark) : remember(places, { timeoutMs: affinityMs, mark });
  };

  if (sourceRanges) elements.push(['limited', key, `jump ${sourceCheckOf(sourceRanges)[family].chain}`]);
  if (kind === 'cluster') elements.push(['addresses', host, '']);
  if (insideEndpoints.length > 0) elements.push(['inside', key, verdictFor(insideEndpoints, insideNumbers)]);
  const firstNumber = kind === 'external' && !route.insideEndpoints ? hiddenNumbers : 0;
  if (endpoints.length > 0) elements.push(['services', key, verdictFor(endpoints, firstNumber)]);
  else if (route.isSilent) elements.push(['services', key, 'goto ignore']);
  else elements.push(['refused', key, '']);
  return { sets, chains, elements };
}
