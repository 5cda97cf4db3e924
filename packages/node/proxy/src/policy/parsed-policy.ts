/**
 * Parses the rules of a NetworkPolicy into address ranges, selectors and ports. The result does not depend on pods, so
 * it is computed only once for each version of a policy.
 */
import {
  type LabelRequirements,
  type NetworkPolicy,
  type NetworkPolicyPeer,
  type NetworkPolicyPort,
  compileLabelSelector,
} from '@flotilla/api';
import type { IpFamily } from '@flotilla/base';
import { type Range, addressRanges, mergeRanges, subtractRanges } from '../table/ranges.ts';

export const directions = ['ingress', 'egress'] as const;
export type Direction = (typeof directions)[number];

/**
 * One ingress or egress rule of a NetworkPolicy. A packet matches the rule if it matches at least one peer and at least
 * one port.
 */
export interface ParsedRule {
  /**
   * The address ranges of all `ipBlock` peers. Undefined if the rule has no peers at all, in which case it allows every
   * address.
   */
  readonly blocks: readonly Range[] | undefined;
  readonly selectors: readonly PeerSelector[];
  /** The ports that the rule allows. Undefined if it allows all ports of all protocols. */
  readonly ports: ParsedPorts | undefined;
}

interface PeerSelector {
  /** The peer's `namespaceSelector`. Undefined if the peer selects pods in the policy's own namespace. */
  readonly namespaces: LabelRequirements | undefined;
  readonly pods: LabelRequirements;
}

export interface ParsedPorts {
  /** The ports that are given by number, as a map from protocol to port ranges. */
  readonly numbered: ReadonlyMap<string, readonly Range[]>;
  /** The ports that are given by name, each with its protocol, such as `TCP/http`. */
  readonly named: readonly string[];
}

export function isolatesDirection(
  { spec: { policyTypes = ['Ingress'] } }: NetworkPolicy,
  direction: Direction,
): boolean {
  return policyTypes.includes(direction === 'ingress' ? 'Ingress' : 'Egress');
}

const known = new WeakMap<NetworkPolicy, Map<string, readonly ParsedRule[]>>();

export function parseRules(policy: NetworkPolicy, direction: Direction, family: IpFamily): readonly ParsedRule[] {
  const parsed = known.get(policy) ?? new Map<string, readonly ParsedRule[]>();
  known.set(policy, parsed);
  const { ingress = [], egress = [] } = policy.spec;
  const rules =
    parsed.get(`${direction} ${family}`) ??
    (direction === 'ingress'
      ? ingress.map(({ from, ports }) => parseRule(from, ports, family))
      : egress.map(({ to, ports }) => parseRule(to, ports, family)));
  parsed.set(`${direction} ${family}`, rules);
  return rules;
}

const allowsAll: ParsedRule = { blocks: undefined, selectors: [], ports: undefined };

function parseRule(
  peers: readonly NetworkPolicyPeer[] = [],
  ports: readonly NetworkPolicyPort[] = [],
  family: IpFamily,
): ParsedRule {
  if (peers.length === 0 && ports.length === 0) return allowsAll;
  const blocks = peers.flatMap(({ ipBlock }) => {
    if (!ipBlock) return [];
    const excepted = (ipBlock.except ?? []).flatMap((cidr) => addressRanges(cidr, family));
    return addressRanges(ipBlock.cidr, family).flatMap((whole) => subtractRanges(whole, excepted));
  });
  return {
    blocks: peers.length === 0 ? undefined : mergeRanges(blocks),
    selectors: peers
      .filter(({ ipBlock }) => !ipBlock)
      .map(({ namespaceSelector, podSelector }) => ({
        namespaces: namespaceSelector && compileLabelSelector(namespaceSelector),
        pods: compileLabelSelector(podSelector ?? {}),
      })),
    ports: ports.length === 0 ? undefined : parsePorts(ports),
  };
}

function parsePorts(ports: readonly NetworkPolicyPort[]): ParsedPorts {
  const numbered = new Map<string, Range[]>();
  const named = new Set<string>();
  for (const { protocol = 'TCP', port, endPort } of ports) {
    if (typeof port === 'string') {
      named.add(`${protocol}/${port}`);
      continue;
    }
    const ranges = numbered.get(protocol) ?? [];
    numbered.set(protocol, ranges);
    ranges.push({ first: BigInt(port ?? 0), last: BigInt(endPort ?? port ?? 65_535) });
  }
  return {
    numbered: new Map([...numbered].map(([protocol, ranges]) => [protocol, mergeRanges(ranges)])),
    named: [...named],
  };
}
