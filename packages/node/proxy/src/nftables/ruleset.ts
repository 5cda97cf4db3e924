/**
 * Models the content of an nftables table as plain data, and computes the `nft` commands that turn one content into the
 * next. Sets, chains and elements that have not changed produce no commands.
 */
import type { IpFamily } from '@flotilla/base';

/**
 * The nftables keywords that differ between IPv4 and IPv6. Each table belongs to one IP family, so Services and
 * NetworkPolicies have two tables each.
 */
export interface FamilySyntax {
  /** The keyword `ip` or `ip6`. It names both the family of a table and the packet header that a rule matches. */
  readonly ip: string;
  /** The nftables data type of an address in a set or map. */
  readonly address: string;
  /**
   * The IP header field that holds the transport protocol. `meta l4proto` is not used, because kernels do not accept it
   * in interval sets.
   */
  readonly protocol: string;
}

export const familySyntax: Readonly<Record<IpFamily, FamilySyntax>> = {
  IPv4: { ip: 'ip', address: 'ipv4_addr', protocol: 'ip protocol' },
  IPv6: { ip: 'ip6', address: 'ipv6_addr', protocol: 'ip6 nexthdr' },
};

/**
 * A group of sets, chains and elements in a table, such as everything that one route needs. Parts are compared by
 * identity, so an unchanged part must be the same object as before. Several parts may contain the same set, chain or
 * element if they define it identically.
 */
export interface Part {
  /**
   * The nftables sets that this part of the ruleset adds to the table's fixed content. Each set's name maps to its
   * definition (the text between the braces).
   */
  readonly sets: ReadonlyMap<string, string>;
  readonly chains: ReadonlyMap<string, readonly string[]>;
  /** The elements that this part adds. `collection` is the name of a set or map. For a set, `value` is empty. */
  readonly elements: readonly (readonly [collection: string, key: string, value: string])[];
}

interface Ruleset extends Omit<Part, 'elements'> {
  /** The elements of each set or map: name of the set or map → key → value. */
  readonly elements: ReadonlyMap<string, ReadonlyMap<string, string>>;
}

/** An `nft` command and the number of elements in it, which is used to limit the size of a transaction. */
export interface Command {
  readonly text: string;
  readonly elements: number;
}

/**
 * Maximum number of set or map elements in one `nft` command, because the kernel limits the message size for an
 * unprivileged user.
 */
const elementsPerCommand = 500;

/** Tracks the content of one nftables table, starting from empty, and computes the commands for each change. */
export class TableContent {
  readonly #table: string;
  #parts: ReadonlySet<Part> = new Set();
  /** Reference counts: the number of parts that contain each set, chain and element. */
  readonly #uses = new Map<string, number>();

  /** @param table the family and name of the nftables table, such as `ip services` */
  constructor(table: string) {
    this.#table = table;
  }

  /**
   * Replaces the tracked parts, and returns the `nft` commands that make the same change in the kernel. Only the parts
   * that were added or removed are inspected.
   */
  replace(parts: readonly Part[]): readonly Command[] {
    const [old, next] = [this.#parts, new Set(parts)];
    this.#parts = next;
    const going = [...old].filter((part) => !next.has(part));
    const coming = [...next].filter((part) => !old.has(part));
    const unused = rulesetOf(going, (name) => this.#count(name, -1) === 0);
    const needed = rulesetOf(coming, (name) => this.#count(name, 1) === 1);
    return commandsBetween(this.#table, unused, needed);
  }

  #count(name: string, change: number): number {
    const uses = (this.#uses.get(name) ?? 0) + change;
    if (uses === 0) this.#uses.delete(name);
    else this.#uses.set(name, uses);
    return uses;
  }
}

/**
 * Merges the sets, chains and elements of the parts into one ruleset.
 * @param takes called once for each set, chain and element of each part; returns true to include it
 */
function rulesetOf(parts: readonly Part[], takes: (name: string) => boolean): Ruleset {
  const sets = new Map<string, string>();
  const chains = new Map<string, readonly string[]>();
  const elements = new Map<string, Map<string, string>>();
  for (const part of parts) {
    for (const [name, definition] of part.sets) if (takes(`set ${name}`)) sets.set(name, definition);
    for (const [name, rules] of part.chains) if (takes(`chain ${name}`)) chains.set(name, rules);
    for (const [collection, key, value] of part.elements) {
      if (!takes(`element ${collection} ${key}`)) continue;
      elements.set(collection, (elements.get(collection) ?? new Map<string, string>()).set(key, value));
    }
  }
  return { sets, chains, elements };
}

function commandsBetween(table: string, before: Ruleset, after: Ruleset): readonly Command[] {
  const plain = (text: string): Command => ({ text, elements: 1 });
  const missing = <T>(from: ReadonlyMap<string, T>, to: ReadonlyMap<string, T>): string[] =>
    [...from.keys()].filter((name) => !to.has(name));
  const changed = [...after.chains].filter(([name, rules]) => rules.join('\n') !== before.chains.get(name)?.join('\n'));
  const collections = new Set([...before.elements.keys(), ...after.elements.keys()]);
  const goneChains = missing(before.chains, after.chains);
  const goneSets = new Set(missing(before.sets, after.sets));
  // Sets that are about to be deleted are skipped, because deleting a set also deletes its elements. Deleting ranges
  // one by one would take `nft` quadratic time.
  const elements = [...collections]
    .filter((name) => !goneSets.has(name))
    .map((name) => ({
      name,
      ...elementChanges(before.elements.get(name), after.elements.get(name)),
    }));
  return [
    ...missing(after.sets, before.sets).map((name) => plain(`add set ${table} ${name} { ${after.sets.get(name)} }`)),
    ...missing(after.chains, before.chains).map((name) => plain(`add chain ${table} ${name}`)),
    ...changed.flatMap(([name, rules]) => [
      ...(before.chains.has(name) ? [plain(`flush chain ${table} ${name}`)] : []),
      ...rules.map((rule) => plain(`add rule ${table} ${name} ${rule}`)),
    ]),
    ...elements.flatMap(({ name, removed }) => elementCommands(`delete element ${table} ${name}`, removed)),
    ...elements.flatMap(({ name, added }) => elementCommands(`add element ${table} ${name}`, added)),
    ...goneChains.map((name) => plain(`flush chain ${table} ${name}`)),
    ...goneChains.map((name) => plain(`delete chain ${table} ${name}`)),
    ...[...goneSets].map((name) => plain(`delete set ${table} ${name}`)),
  ];
}

interface ElementChanges {
  readonly removed: readonly string[];
  readonly added: readonly string[];
}

const nothing: ReadonlyMap<string, string> = new Map();

function elementChanges(before = nothing, after = nothing): ElementChanges {
  return {
    removed: [...before].filter(([key, value]) => after.get(key) !== value).map(([key]) => key),
    added: [...after]
      .filter(([key, value]) => before.get(key) !== value)
      .map(([key, value]) => (value === '' ? key : `${key} : ${value}`)),
  };
}

function elementCommands(verb: string, elements: readonly string[]): Command[] {
  return Array.from({ length: Math.ceil(elements.length / elementsPerCommand) }, (_, i) => {
    const part = elements.slice(i * elementsPerCommand, (i + 1) * elementsPerCommand);
    return { text: `${verb} { ${part.join(', ')} }`, elements: part.length };
  });
}
