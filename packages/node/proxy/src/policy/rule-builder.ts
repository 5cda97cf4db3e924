/**
 * Builds nftables rules that accept a packet or pass it on, in a size that is the sum of their inputs. "One of these addresses and one of
 * these ports" becomes a chain that returns for the gaps between the addresses, and then accepts the ports:
 *
 *     ip saddr 0.0.0.0-10.0.0.0 return
 *     ip saddr 10.0.0.2-10.0.0.6 return
 *     ip saddr 10.0.0.8-255.255.255.255 return
 *     tcp dport 80 accept
 *     udp dport 53 accept
 *
 * Only long lists become sets, because every run of `nft` on the machine slows down with the square of the number of sets. Chains are
 * named by a hash of their content, so equal ones are shared, and none is changed while packets pass through it.
 */
import { createHash } from 'node:crypto';
import type { IpFamily } from '@flotilla/base';
import { type Part, familySyntax } from '../nftables/ruleset.ts';
import { type Range, addressText, allAddresses, mergeRanges, portText, subtractRanges } from '../table/ranges.ts';

/** One line of a chain. */
export interface Rule {
  readonly text: string;
  /** The most rules that the kernel evaluates for a packet because of this one, including those of the chains that it jumps to. */
  readonly steps: number;
}

export const acceptAll: Rule = { text: 'accept', steps: 1 };

/** A list of addresses, prepared for matching. */
export interface AddressList {
  /** Equal for equal lists. */
  readonly key: string;
  /** Ranges as nftables writes them, or the name of one set. */
  readonly matches: readonly string[];
  /** The same for all other addresses. */
  misses(): readonly string[];
}

export interface RuleBuilder {
  rangeList(ranges: readonly Range[]): AddressList;
  /** @param identity stays the same when pods come and go, so that a long list is updated instead of replaced. Unique for its content. */
  podList(addresses: readonly bigint[], identity: string): AddressList;
  acceptPorts(protocol: string, ports: readonly Range[]): readonly Rule[];
  /** Accepts a port of its own at each destination. @param identity as for `podList` */
  acceptDestinations(protocol: string, destinations: readonly Destination[], identity: string): readonly Rule[];
  /** Applies `rules` only to packets whose source or destination is in the list. */
  restrict(field: 'saddr' | 'daddr', list: AddressList, rules: readonly Rule[]): readonly Rule[];
  /** The same rules as at most one, which is cheap to repeat. */
  group(rules: readonly Rule[]): readonly Rule[];
}

interface Destination {
  readonly address: bigint;
  readonly port: number;
}

/** Takes a chain or a set that the built rules need. `make` may be skipped if a part with this key is known. */
export type PartSink = (key: string, make: () => Part) => void;

/** Longer lists become sets. */
const inlineMax = 64;
/** Up to this many combinations of an address and a rule are written out, which saves a chain. */
const combinationsMax = 4;

export function createRuleBuilder(family: IpFamily, need: PartSink): RuleBuilder {
  const { ip, address: addressType } = familySyntax[family];
  const single = (address: bigint): Range => ({ first: address, last: address });
  const accepting = (match: string): Rule => ({ text: `${match} accept`, steps: 1 });

  /** @returns a reference to the set */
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
      // The kernel validates a chain once for each jump to it, so a jump is never repeated.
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

/** It has 128 bits, so that no tenant can give a chain the name of another tenant's. */
function digest(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, 32);
}
