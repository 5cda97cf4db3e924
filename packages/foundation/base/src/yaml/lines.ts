/**
 * Records on which line each entry of a YAML document starts, from the events of the parser. It also rejects the keys
 * that the parser would silently turn into text, and corrects what `<<` overwrites.
 */
import type { EventType, State } from 'js-yaml';

interface ParsedNode {
  readonly line: number;
  readonly value: unknown;
  readonly isKey: boolean;
  /** True for `<<` without quotes. */
  readonly isMergeKey: boolean;
}

export interface LineIndex {
  onEvent(event: EventType, state: State, line: number): void;
  /** Returns the line of a mapping's key or of a list's item, also if `<<` has merged the key in. */
  lineOf(container: object, key: string | number): number | undefined;
  /** The first line of each document. */
  readonly documentLines: readonly number[];
}

/** Follows a key. After an explicit key (`? KEY`), the colon is on a later line. */
const colon = /[ \t]*:|(?:[ \t]*(?:#.*)?\r?\n)+[ \t]*:(?!\S)/y;

const isMapping = (value: unknown): value is object =>
  typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;

/** Returns what the node at `index` merges in, which is nothing unless it is the key `<<`. */
function sourcesAt(children: readonly ParsedNode[], index: number): readonly unknown[] {
  return children[index]?.isMergeKey ? [children[index + 1]?.value].flat() : [];
}

export const mergeTag = 'tag:yaml.org,2002:merge';

export function createLineIndex({ mergesInOrder }: { readonly mergesInOrder: boolean }): LineIndex {
  const lines = new WeakMap<object, ReadonlyMap<string, number>>();
  const open: { readonly line: number; readonly children: ParsedNode[] }[] = [];
  const documentLines: number[] = [];

  /** Lets the last writer of each key win, whether that is a `<<` or the key itself. Returns the line of each key. */
  const mergeInOrder = (mapping: object, children: readonly ParsedNode[]): ReadonlyMap<string, number> => {
    const written = new Map<string, number>();
    for (const [i, { isKey, isMergeKey, value, line }] of [...children.entries()].toReversed()) {
      if (isKey && !isMergeKey && !written.has(String(value))) written.set(String(value), line);
      for (const source of sourcesAt(children, i) as readonly object[]) {
        for (const [key, property] of Object.entries(Object.getOwnPropertyDescriptors(source))) {
          if (written.has(key)) continue;
          Object.defineProperty(mapping, key, property);
          written.set(key, lines.get(source)?.get(key) ?? line);
        }
      }
    }
    return written;
  };

  const indexEntries = (container: object, children: readonly ParsedNode[]): ReadonlyMap<string, number> => {
    // The parser reports no node for an empty item, so the positions of such a list are unknown.
    if (Array.isArray(container))
      return new Map(children.length === container.length ? children.map(({ line }, i) => [String(i), line]) : []);
    const merged = children.flatMap((_, i) => sourcesAt(children, i));
    if (!merged.every((source) => isMapping(source) && lines.has(source)))
      throw new RangeError('<< takes a mapping or a list of mappings');
    // A template that was not rendered, such as `{{ name }}`, is a mapping whose key is a mapping.
    if (
      Object.hasOwn(container, '[object Object]') ||
      children.some(({ isKey, value }) => isKey && Array.isArray(value))
    )
      throw new RangeError('keys must be strings');
    if (mergesInOrder && merged.length > 0) return mergeInOrder(container, children);
    const inherited = merged.toReversed().flatMap((source) => [...(lines.get(source as object) ?? [])]);
    const own = children.filter(({ isKey }) => isKey).map(({ value, line }) => [String(value), line] as const);
    return new Map([...inherited, ...own]);
  };

  return {
    onEvent(event, state, line) {
      const { input, position, kind, tag } = state as State & { readonly tag: string | null };
      if (event === 'open') return void open.push({ line, children: [] });
      const { line: start = line, children = [] } = open.pop() ?? {};
      const value: unknown = state.result;
      // An alias has no kind, and may stand for a node that is still open.
      if (kind && typeof value === 'object' && value && !lines.has(value))
        lines.set(value, indexEntries(value, children));
      colon.lastIndex = position;
      const isKey = colon.test(input);
      open.at(-1)?.children.push({ line: start, value, isKey, isMergeKey: isKey && tag === mergeTag });
      if (open.length === 0) documentLines.push(start);
    },
    lineOf: (container, key) => lines.get(container)?.get(String(key)),
    documentLines,
  };
}
