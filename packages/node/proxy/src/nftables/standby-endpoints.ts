/**
 * Defines the nftables table that sends new connections to a route's standby endpoints while no program listens at its
 * preferred endpoint, which is a port of the machine itself. The kernel decides this, so it also works after the proxy
 * has been killed together with that program. The rules are in a separate table, so that Services still work on a
 * kernel that lacks the `socket` expression. They run just before those of the Service table, and leave the connection
 * to that table if a program listens.
 *
 * `socket` looks up the destination of the packet. So the first packet of a connection is briefly given the address and
 * port of the preferred endpoint, and then gets its own back.
 *
 * That can't be done for a connection that starts on this machine, where `socket` finds the sender. Such connections
 * use the standby endpoints for 30 s after any connection has found the port closed. The first to find it closed is
 * refused, which TCP survives by the rules of `dead-endpoints.ts`.
 */
import { type IpFamily, ipFamilyOf, memoizedWeakly } from '@flotilla/base';
import { firewallMarks } from '@flotilla/linux';
import { type Route, type RouteTable, placeText } from '../table/route.ts';
import { hasChoiceMark } from './dead-endpoints.ts';
import type { NftTableOptions } from './nft-table.ts';
import { type Part, familySyntax } from './ruleset.ts';
import { destinationOf, hiddenNumbers } from './service-ruleset.ts';

/** Matches a packet for whose destination an ordinary socket exists. */
const isListening = 'socket transparent 0';

export function standbyTableOptions(family: IpFamily): NftTableOptions {
  const { ip, address } = familySyntax[family];
  const destination = destinationOf(familySyntax[family]);
  const destinationType = `${address} . inet_proto . inet_service`;
  return {
    table: `${ip} flotilla-standby`,
    skeleton: `
map arriving { type ${destinationType} : verdict; }
map leaving { type ${destinationType} : verdict; }
map preferred { type ${destinationType} : verdict; }
chain from-outside {
  type nat hook prerouting priority -101
  ct mark & ${firewallMarks.unchecked} == 0 ${destination} vmap @arriving
}
chain from-here { type nat hook output priority -101; ${destination} vmap @leaving; }
chain ending { type filter hook input priority 0; iif lo ct state new ct status dnat ${destination} vmap @preferred; }`,
  };
}

export function standbyRuleset(table: RouteTable, family: IpFamily): readonly Part[] {
  return [...table.values()].flatMap((route) =>
    route.standby && ipFamilyOf(route.host) === family ? partOf(route) : [],
  );
}

const partOf = memoizedWeakly(({ kind, protocol, host, port, endpoints: [own], standby = [] }: Route): Part[] => {
  if (!own) return [];
  const { ip } = familySyntax[ipFamilyOf(host)];
  const transport = protocol.toLowerCase();
  const [key, ownKey] = [`${host} . ${transport} . ${port}`, `${own.address} . ${transport} . ${own.port}`];
  const nameOf = (place: string): string => place.replaceAll(' . ', '-').replaceAll(':', '_');
  const [name, ownName] = [nameOf(key), nameOf(ownKey)];
  const restore = `${ip} daddr set ${host} th dport set ${port}`;
  // The set is only a flag that expires. Its one element is the protocol, because a rule can't look up a constant.
  const sets = new Map([[`closed-${ownName}`, 'type inet_proto; flags dynamic,timeout; timeout 30s;']]);
  const noteClosed = `update @closed-${ownName} { meta l4proto }`;
  const mark = (kind === 'external' ? hiddenNumbers : 0) | (standby.length > 1 ? hasChoiceMark : 0);
  // Each rule takes an equal share of all connections: a third, then half of the rest, and so on.
  const choice = standby.map(
    ({ address, port: number }, i) =>
      `numgen random mod ${standby.length - i} == 0 meta l4proto ${transport} dnat to ${placeText({ host: address, port: number })}`,
  );
  const chains = new Map([
    [`standby-${name}`, [`ct mark set ${mark}`, ...choice]],
    [
      `arriving-${name}`,
      [
        `${ip} daddr set ${own.address} th dport set ${own.port}`,
        `${isListening} ${restore} accept`,
        noteClosed,
        `${restore} goto standby-${name}`,
      ],
    ],
    [`leaving-${name}`, [`meta l4proto @closed-${ownName} goto standby-${name}`]],
    [`ending-${ownName}`, [`${isListening} accept`, `${noteClosed} ct mark set ct mark | ${hasChoiceMark}`]],
  ]);
  const elements = [
    ['arriving', key, `goto arriving-${name}`],
    ['leaving', key, `goto leaving-${name}`],
    ['preferred', ownKey, `goto ending-${ownName}`],
  ] as const;
  return [{ sets, chains, elements }];
});
