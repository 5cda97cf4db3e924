/**
 * Network policies in nftables. For each direction, one set holds the isolated pods, and other sets hold their allowed
 * traffic. Traffic from the node to its own pods does not pass these rules, so probes always work.
 */
import { probeAddressIn } from '@flotilla/api';
import type { IpFamily } from '@flotilla/base';
import type { TableKeeper } from '@flotilla/linux';
import { type NftTable, createNftTable } from '../nftables/nft-table.ts';
import { type FamilySyntax, type Part, familySyntax } from '../nftables/ruleset.ts';
import { type Range, addressRanges, addressText, includes, merged, portText } from '../table/ranges.ts';
import type { Allowed } from './permissions.ts';
import { type PolicyInput, isolates, placesOf, podRules } from './pod-rules.ts';

/** The last rule of a chain drops, because a rule that reads a port is skipped for a packet that is too short to have one. */
function skeleton({ ip, address, protocol }: FamilySyntax): string {
  const [from, to, service] = [`${ip} saddr`, `${ip} daddr`, `${protocol} . th dport`];
  return `
set known { type ${address}; }
set deaf-if-unknown { type ${address}; flags interval; }
set mute-if-unknown { type ${address}; flags interval; }
set hearing { type ${address}; }
set speaking { type ${address}; }
set hears-all { type ${address} . ${address}; flags interval; }
set hears { type ${address} . ${address} . inet_proto . inet_service; flags interval; }
set says-all { type ${address} . ${address}; flags interval; }
set says { type ${address} . ${address} . inet_proto . inet_service; flags interval; }
chain from-pod {
  ${from} . ${to} @says-all return
  ${from} . ${to} . ${service} @says return
  drop
}
chain to-pod {
  ${to} . ${from} @hears-all return
  ${to} . ${from} . ${service} @hears return
  drop
}
chain forward {
  type filter hook forward priority 0
  ct state established,related accept
  ${from} @mute-if-unknown ${from} != @known drop
  ${to} @deaf-if-unknown ${to} != @known drop
  ${from} @speaking jump from-pod
  ${to} @hearing jump to-pod
}`;
}

export function createPolicyTable(family: IpFamily, keeper: TableKeeper): NftTable {
  const syntax = familySyntax[family];
  return createNftTable({ table: `${syntax.ip} flotilla-policies`, skeleton: skeleton(syntax) }, { keeper });
}

/**
 * Policies know a pod by its address, and a pod with a raw socket can send from any address. This table drops such packets on the links of
 * the sandbox runtime, whose names begin with `pod`, and on those of the CNI plugin `ptp`. The table is one of its own, so that policies hold also where the kernel lacks `fib`.
 */
export function createSourceTable(family: IpFamily, keeper: TableKeeper): NftTable {
  const options = {
    table: `${familySyntax[family].ip} flotilla-sources`,
    skeleton: `
chain arriving {
  type filter hook prerouting priority -300
  iifname "pod*" fib saddr . iif oif missing drop
  iifname "veth*" fib saddr . iif oif missing drop
}`,
  };
  return createNftTable(options, { keeper, isOptional: true });
}

/** @param podCidrs the node's ranges for its pods */
export function policyRuleset(input: PolicyInput, podCidrs: readonly string[]): readonly Part[] {
  const { family } = input;
  const elements: [string, string, string][] = [];
  const add = (set: string, element: string): void => void elements.push([set, element, '']);
  const allow = (set: string, address: string, { all, some }: Allowed): void => {
    for (const peers of all) add(`${set}-all`, `${address} . ${addressText(peers, family)}`);
    for (const { peers, protocol, ports } of some) {
      const place = `${address} . ${addressText(peers, family)}`;
      add(set, `${place} . ${protocol.toLowerCase()} . ${portText(ports)}`);
    }
  };
  for (const { address, ingress, egress } of podRules(input)) {
    if (ingress) {
      add('hearing', address);
      allow('hears', address, ingress);
    }
    if (egress) {
      add('speaking', address);
      allow('says', address, egress);
    }
  }
  const unknown = unknownPods(input, podCidrs);
  for (const range of unknown.ingress) add('deaf-if-unknown', addressText(range, family));
  for (const range of unknown.egress) add('mute-if-unknown', addressText(range, family));
  for (const address of unknown.known) add('known', address);
  return [{ sets: new Map(), chains: new Map(), elements }];
}

/**
 * The rules know a pod by the address in its status, and its containers may run before the proxy has seen that address. Any policy might
 * select such a pod. So the node's unknown addresses are closed in each direction for which there is a policy.
 */
interface UnknownPods {
  /** The ranges in which an unknown address may receive nothing. */
  readonly ingress: readonly Range[];
  /** The ranges in which an unknown address may send nothing. */
  readonly egress: readonly Range[];
  /** The addresses of pods in the node's ranges. Some plugins give such addresses to pods of other nodes too. */
  readonly known: readonly string[];
}

/** @param podCidrs the node's ranges for its pods */
function unknownPods({ policies, pods, nodeName, family }: PolicyInput, podCidrs: readonly string[]): UnknownPods {
  const ranges = merged(podCidrs.flatMap((cidr) => addressRanges(cidr, family)));
  const closed = (type: 'Ingress' | 'Egress') => (policies.some((policy) => isolates(policy, type)) ? ranges : []);
  const known = placesOf({ pods, nodeName, family }).filter(
    ({ pod, number }) => pod.spec.nodeName === nodeName && includes(ranges, number),
  );
  const probe = family === 'IPv4' ? probeAddressIn(podCidrs) : undefined;
  const addresses = [...known.map(({ address }) => address), ...(probe === undefined ? [] : [probe])];
  return { ingress: closed('Ingress'), egress: closed('Egress'), known: addresses };
}
