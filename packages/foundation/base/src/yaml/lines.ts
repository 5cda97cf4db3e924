/**
 * Records on which line each entry of a YAML document starts, from the events of the parser. It also rejects the keys
 * that the parser would silently turn into text.
 */
import type { EventType, State } from 'js-yaml';

interface ParsedNode {
  readonly line: number;
  readonly value: unknown;
  readonly isKey: boolean;
}

export interface LineIndex {
  onEvent(event: EventType, state: State, line: number): void;
  /** Returns the line of a mapping's key or of a list's item, also if `<<` has merged the key in. */
  lineOf(container: object, key: string | number): number | undefined;
  /** The first line of each document. */
  readonly documentLines: readonly number[];
}

const colon = /[ \t]*:/y;

const isMapping = (value: unknown): value is object =>
  typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype;

export function createLineIndex(): LineIndex {
  const lines = new WeakMap<object, ReadonlyMap<string, number>>();
  const open: { readonly line: number; readonly children: ParsedNode[] }[] = [];
  const documentLines: number[] = [];

  const indexEntries = (container: object, children: readonly ParsedNode[]): ReadonlyMap<string, number> => {
    // The parser reports no node for an empty item, so the positions of such a list are unknown.
    if (Array.isArray(container))
      return new Map(children.length === container.length ? children.map(({ line }, i) => [String(i), line]) : []);
    const merged = children.flatMap(({ value }, i) =>
      children[i - 1]?.isKey && children[i - 1]?.value === '<<' ? value : [],
    );
    if (!merged.every((source) => isMapping(source) && lines.has(source)))
      throw new RangeError('<< takes a mapping or a list of mappings');
    // A template that was not rendered, such as `{{ name }}`, is a mapping whose key is a mapping.
    if (
      Object.hasOwn(container, '[object Object]') ||
      children.some(({ isKey, value }) => isKey && Array.isArray(value))
    )
      throw new RangeError('keys must be strings');
    const inherited = merged.toReversed().flatMap((source) => [...(lines.get(source as object) ?? [])]);
    const own = children.filter(({ isKey }) => isKey).map(({ value, line }) => [String(value), line] as const);
    return new Map([...inherited, ...own]);
  };

  return {
    onEvent(event, { input, position, result, kind }, line) {
      if (event === 'open') return void open.push({ line, children: [] });
      const { line: start = line, children = [] } = open.pop() ?? {};
      const value: unknown = result;
      // An alias has no kind, and may stand for a node that is still open.
      if (kind && typeof value === 'object' && value && !lines.has(value))
        lines.set(value, indexEntries(value, children));
      colon.lastIndex = position;
      open.at(-1)?.children.push({ line: start, value, isKey: colon.test(input) });
      if (open.length === 0) documentLines.push(start);
    },
    lineOf: (container, key) => lines.get(container)?.get(String(key)),
    documentLines,
  };
}
