/**
 * Routes in nftables. For a packet of a new connection, one map names a chain by the number of endpoints. That chain draws one of them, and
 * finds its address in a second map. So a packet costs the same with 10,000 services as with ten, and a service is a few elements of maps,
 * but no rules:
 *
 *     services    10.96.0.7 . tcp . 80          → goto choose-2-from-32768
 *     endpoints   10.96.0.7 . tcp . 80 . 32768  → 10.244.0.3 . 8080
 *                 10.96.0.7 . tcp . 80 . 32769  → 10.244.1.5 . 8080
 *
 * The drawn number is the mark of the connection, and its high bits tell later rules about the route. Services with session affinity have chains of their own, because each endpoint remembers its clients.
 * Routes for all ports have the same maps without protocol and port, named `any-…`.
 */
import { createHash } from 'node:crypto';
import { type IpFamily, ipFamilyOf, memoizedWeakly } from '@flotilla/base';
import { firewallMarks } from '@flotilla/linux';
import { addressRanges, addressText, mergeRanges } from '../table/ranges.ts';
import { type Endpoint, type Route, type RouteTable, placeText } from '../table/route.ts';
import { hasChoiceMark } from './dead-endpoints.ts';
import type { NftTableOptions } from './nft-table.ts';
import { type FamilySyntax, type Part, familySyntax } from './ruleset.ts';

/** The first number of endpoints for clients in the cluster, for a route where other clients have different endpoints. */
const insideNumbers = 0x2000;
/**
 * The same for connections whose source becomes the address of this node, so that the answers come back through this node. The node's
 * own pods keep their address: their answers come back anyway, and a NetworkPolicy must not take them for the node.
 */
const hiddenNumbers = 0x4000;

/** The first rule of every chain that translates: the machine's firewall must see a connection from outside before that. */
const holdForFirewall = `ct mark & ${firewallMarks.unchecked} != 0 ct mark set ${firewallMarks.held} accept`;

/** The table for the services of one IP family, without its services. */
export function serviceTableOptions(family: IpFamily): NftTableOptions {
  const syntax = familySyntax[family];
  return { table: `${syntax.ip} flotilla-services`, skeleton: skeleton(syntax) };
}

function destinationOf({ ip, protocol }: FamilySyntax): string {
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

/** Routes that have not changed are the same objects as before. */
const known = new WeakMap<Route, { readonly part: Part; readonly isAffine: boolean }>();

/** Each endpoint of a route with session affinity has a set, and every run of `nft` slows down with the square of the number of sets. */
const affinitySetsPerNamespace = 2_000;

export interface ServiceRulesetOptions {
  /** Routes to addresses of the other family are left out. */
  readonly family: IpFamily;
  /** Ranges of pods, whose connections come from inside. */
  readonly clusterRanges: readonly string[];
  /** Called when a route begins to be served without its session affinity. */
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
          `the ports of one namespace may have ${affinitySetsPerNamespace} endpoints with session affinity in all`,
        );
    }
    parts.push(entry.part);
    if (route.sourceRanges) parts.push(sourceCheckOf(route.sourceRanges)[family].part);
  }
  return parts;
}

/** The chain that drops clients outside of the ranges. All ports of a Service share it: rules grow with ports plus ranges, not their product. */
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

/** Only a pod on this node can reach itself through a Service. */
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
  /** The mark of the connections. */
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
    // A name cannot contain colons. It differs for clients inside and outside, and does not change when a second
    // endpoint is added.
    const name = `affine-${key.replaceAll(' . ', '-')}-${mark & ~hasChoiceMark}`.replaceAll(':', '_');
    const places = among.map(({ address, port: number }) => ({
      id: `${name}-${address.replaceAll(':', '_')}-${number}`,
      address,
      number,
    }));
    for (const { id, address, number } of places) {
      // The kernel limits such a set to 65,535 clients by itself. If the size is named, the kernel takes 2 MB for each set at once.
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
