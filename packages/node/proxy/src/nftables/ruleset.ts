/**
 * The state of one table of nftables as plain data, and the commands that lead from one state to the next. What has not changed is not
 * touched.
 */
import type { IpFamily } from '@flotilla/base';

/** The words of nftables that differ between the IP families. A table belongs to one family: so services and policies have two tables each. */
export interface FamilySyntax {
  /** The family of a table, and the header whose fields a rule reads. */
  readonly ip: string;
  /** The type of its addresses in sets. */
  readonly address: string;
  /** The field that says which protocol follows. Kernels do not accept `meta l4proto` in sets of ranges. */
  readonly protocol: string;
}

export const familySyntax: Readonly<Record<IpFamily, FamilySyntax>> = {
  IPv4: { ip: 'ip', address: 'ipv4_addr', protocol: 'ip protocol' },
  IPv6: { ip: 'ip6', address: 'ipv6_addr', protocol: 'ip6 nexthdr' },
};

/**
 * A part of a table, such as all that one route needs. A part that has not changed is the same object as before. Parts may share a set, a
 * chain or an element, if they agree on its content.
 */
export interface Part {
  /** Sets beside those of the skeleton, with what stands in braces after their names. */
  readonly sets: ReadonlyMap<string, string>;
  readonly chains: ReadonlyMap<string, readonly string[]>;
  /** The collection is a set or a map. The value is empty in a set. */
  readonly elements: readonly (readonly [collection: string, key: string, value: string])[];
}

interface Ruleset extends Omit<Part, 'elements'> {
  /** Collection → key → value. */
  readonly elements: ReadonlyMap<string, ReadonlyMap<string, string>>;
}

/** A command, and how many elements it has. */
export interface Command {
  readonly text: string;
  readonly elements: number;
}

/** The kernel takes no larger message from an ordinary user. */
const elementsPerCommand = 500;

/** The content of a table, which is empty at first. */
export class TableContent {
  readonly #table: string;
  #parts: ReadonlySet<Part> = new Set();
  /** The number of parts that need each set, chain and element. */
  readonly #uses = new Map<string, number>();

  /** @param table family and name, e.g. `ip services` */
  constructor(table: string) {
    this.#table = table;
  }

  /**
   * Replaces the parts, and returns the commands that make the same change in the table. It inspects only added and
   * removed parts.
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

/** @param takes is asked once for each set, chain and element of each part */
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
  // A deleted set takes its elements with it. Deleting ranges one by one takes nft quadratic time.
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
