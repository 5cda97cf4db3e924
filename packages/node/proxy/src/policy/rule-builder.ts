/**
 * Builds nftables rules that either accept a packet or let it continue to the next rule. The number of rules grows with
 * the sum of addresses and ports instead of their product. "One of these addresses and one of these ports" becomes a
 * chain that returns for the gaps between the addresses, and then accepts the ports:
 *
 *     ip saddr 0.0.0.0-10.0.0.0 return
 *     ip saddr 10.0.0.2-10.0.0.6 return
 *     ip saddr 10.0.0.8-255.255.255.255 return
 *     tcp dport 80 accept
 *     udp dport 53 accept
 *
 * Only long lists become nftables sets, because the run time of every `nft` command on the machine grows with the
 * square of the number of sets. A chain is named by a hash of its content, so identical chains are shared and no chain
 * is modified while packets pass through it.
 */
import { createHash } from 'node:crypto';
import type { IpFamily } from '@flotilla/base';
import { type Part, familySyntax } from '../nftables/ruleset.ts';
import { type Range, addressText, allAddresses, mergeRanges, portText, subtractRanges } from '../table/ranges.ts';

/** One nftables rule, which is one line of a chain. */
export interface Rule {
  readonly text: string;
  /**
   * The maximum number of rules that the kernel evaluates when a packet reaches this rule, including the rules of the
   * chains that it jumps to.
   */
  readonly steps: number;
}

export const acceptAll: Rule = { text: 'accept', steps: 1 };

/** A list of IP addresses, in the form that nftables rules need to match them. */
export interface AddressList {
  /** A string that identifies the list: two lists with the same addresses have the same key. */
  readonly key: string;
  /** Expressions that match the listed addresses: address ranges in nftables syntax, or a reference to one set. */
  readonly matches: readonly string[];
  /** Returns expressions that match every address that is not in the list. */
  misses(): readonly string[];
}

export interface RuleBuilder {
  rangeList(ranges: readonly Range[]): AddressList;
  /**
   * Returns an address list for the given pod addresses.
   * @param identity a name for the list that stays the same as pods are added and removed, so that the set of a long
   *   list is updated instead of replaced. Lists with different content must have different identities.
   */
  podList(addresses: readonly bigint[], identity: string): AddressList;
  acceptPorts(protocol: string, ports: readonly Range[]): readonly Rule[];
  /**
   * Returns rules that accept traffic to the given pairs of destination address and port.
   * @param identity a stable name for the list, as in `podList`
   */
  acceptDestinations(protocol: string, destinations: readonly Destination[], identity: string): readonly Rule[];
  /**
   * Wraps `rules` so that they apply only to packets whose source (`saddr`) or destination (`daddr`) address is in the
   * list.
   */
  restrict(field: 'saddr' | 'daddr', list: AddressList, rules: readonly Rule[]): readonly Rule[];
  /**
   * Moves several rules into a chain and returns a single jump to that chain, which is cheap to repeat. Zero rules or
   * one rule are returned unchanged.
   */
  group(rules: readonly Rule[]): readonly Rule[];
}

interface Destination {
  readonly address: bigint;
  readonly port: number;
}

/**
 * A callback that is invoked for each nftables chain or set that the generated rules refer to. `make` builds that chain
 * or set, and need not be called if one with the same key already exists.
 */
export type PartSink = (key: string, make: () => Part) => void;

/** Maximum number of addresses or ports that are written as individual rules. A longer list becomes an nftables set. */
const inlineMax = 64;
/**
 * Maximum number of address and rule combinations that are written as individual rules, which avoids an extra chain.
 */
const combinationsMax = 4;

export function createRuleBuilder(family: IpFamily, need: PartSink): RuleBuilder {
  const { ip, address: addressType } = familySyntax[family];
  const single = (address: bigint): Range => ({ first: address, last: address });
  const accepting = (match: string): Rule => ({ text: `${match} accept`, steps: 1 });

  /** Declares an nftables set with the given elements, and returns the `@name` by which a rule refers to it. */
  const declareSet = (definition: string, elements: readonly string[], identity?: string): string => {
    const content = digest(`${definition} ${elements.join()}`);
    const name = `set-${identity === undefined ? content : digest(identity)}`;
    need(`${name} ${content}`, () => ({
      sets: new Map([[name, definition]]),
      chains: new Map(),
      elements: elements.map((element) => [name, element, '']),
    }));
    return `@${name}`;
  };
  const jumpTo = (rules: readonly Rule[]): Rule => {
    const lines = rules.map(({ text }) => text);
    const name = `chain-${digest(lines.join('\n'))}`;
    need(name, () => ({ sets: new Map(), chains: new Map([[name, lines]]), elements: [] }));
    return { text: `jump ${name}`, steps: 1 + countSteps(rules) };
  };
  const setList = (set: string): AddressList => ({ key: set, matches: [set], misses: () => [`!= ${set}`] });
  const rangeList = (ranges: readonly Range[]): AddressList => {
    const matches = ranges.map((range) => addressText(range, family));
    if (matches.length > inlineMax) return setList(declareSet(`type ${addressType}; flags interval;`, matches));
    const misses = () => subtractRanges(allAddresses[family], ranges).map((range) => addressText(range, family));
    return { key: matches.join(), matches, misses };
  };

  return {
    rangeList,
    podList(addresses, identity) {
      if (addresses.length <= inlineMax) return rangeList(mergeRanges(addresses.map(single)));
      const elements = addresses.map((address) => addressText(single(address), family));
      return setList(declareSet(`type ${addressType};`, elements, identity));
    },
    acceptPorts(protocol, ports) {
      const texts = ports.map(portText);
      const matches = texts.length > inlineMax ? [declareSet('type inet_service; flags interval;', texts)] : texts;
      return matches.map((match) => accepting(`${protocol.toLowerCase()} dport ${match}`));
    },
    acceptDestinations(protocol, destinations, identity) {
      const field = `${protocol.toLowerCase()} dport`;
      const pairs = destinations.map(({ address, port }) => [addressText(single(address), family), port] as const);
      if (pairs.length <= inlineMax) return pairs.map(([to, port]) => accepting(`${ip} daddr ${to} ${field} ${port}`));
      const elements = pairs.map((pair) => pair.join(' . '));
      const set = declareSet(`type ${addressType} . inet_service;`, elements, identity);
      return [accepting(`${ip} daddr . ${field} ${set}`)];
    },
    restrict(field, list, rules) {
      const { matches } = list;
      if (matches.length === 0 || rules.length === 0) return [];
      // Repeat the rules for each address only if that yields few rules. `countSteps` also counts the rules in the
      // chain that a jump leads to, so a jump is not repeated. That matters because the kernel validates a chain once
      // per jump to it.
      const isSmall = matches.length * countSteps(rules) <= combinationsMax;
      if ((matches.length === 1 && rules.length === 1) || isSmall) {
        return matches.flatMap((match) =>
          rules.map(({ text, steps }) => ({ text: `${ip} ${field} ${match} ${text}`, steps })),
        );
      }
      const guards = list.misses().map((miss) => ({ text: `${ip} ${field} ${miss} return`, steps: 1 }));
      return [jumpTo([...guards, ...rules])];
    },
    group: (rules) => (rules.length <= 1 ? rules : [jumpTo(rules)]),
  };
}

export function countSteps(rules: readonly Rule[]): number {
  return rules.reduce((sum, { steps }) => sum + steps, 0);
}

/**
 * Returns a hash for the name of a chain or set. It is 128 bits long so that a tenant cannot craft a collision with
 * another tenant's chain.
 */
function digest(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, 32);
}
