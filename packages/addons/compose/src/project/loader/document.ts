/**
 * Parses a YAML document into a tree in which each value carries its file, line and key path. Anchors and merge keys
 * are resolved. Plain scalars get the same types as in Go's YAML library: `0440` is an octal number, and `yes` is a
 * string.
 */
import { OperatingError } from '@flotilla/base';
import { type Path, pathText } from '@flotilla/base/schema';
import {
  type Alias,
  type Document as YamlDocument,
  LineCounter,
  type YAMLMap,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  parseAllDocuments,
  visit,
} from 'yaml';

export interface Position {
  readonly file: string;
  readonly line: number;
  readonly path: Path;
}

export interface Scalar {
  readonly type: 'string' | 'number' | 'boolean' | 'null';
  /** The scalar's value as text. Numbers are normalized to decimal. */
  readonly text: string;
}

export type Node = Position &
  (
    | Scalar
    | { readonly type: 'list'; readonly items: readonly Node[] }
    | { readonly type: 'mapping'; readonly entries: ReadonlyMap<string, Node> }
  );

export interface Document {
  readonly root: Node;
  /**
   * The paths of keys tagged `!reset` or `!override`. When files are merged, earlier values of these keys are
   * discarded.
   */
  readonly resets: readonly Path[];
}

/** Formats a message as `compose.yaml:7: services.web.ports[0]: message`. */
export function messageAt({ file, line, path }: Position, message: string): string {
  return `${file}:${line}: ${path.length > 0 ? `${pathText(path)}: ` : ''}${message}`;
}

export function invalidFileError(position: Position, message: string): OperatingError {
  return new OperatingError('COMPOSE_INVALID', messageAt(position, message));
}

/** Returns the node at the given key path. If that path does not exist, returns its deepest existing ancestor. */
export function findNearestNode(node: Node, [key, ...rest]: Path): Node {
  const child = node.type === 'mapping' && key !== undefined ? node.entries.get(String(key)) : undefined;
  return child ? findNearestNode(child, rest) : node;
}

/**
 * A function that counts processed YAML values against the budget that limits the total work of loading a project.
 * @throws OperatingError `COMPOSE_INVALID` if the budget is exceeded
 */
export type Spend = (position: Position, values: number) => void;

/**
 * Loading a project may process only a limited number of YAML values. A long string counts as one additional value per
 * `valueLength` characters.
 */
export const valueLength = 100;

/**
 * Creates the budget that limits the total work of loading one project. A limit is needed because `include`, `extends`,
 * `env_file`, YAML aliases and ranges can each expand a small file enormously.
 */
export function newBudget(): Spend {
  let left = 1_000_000;
  return (position, values) => {
    if ((left -= values) < 0) throw invalidFileError(position, 'the project expands without bound');
  };
}

/**
 * The maximum number of nodes in a document after YAML aliases are expanded. Aliases can make a small file expand
 * exponentially or infinitely.
 */
const maxNodes = 200_000;
export const maxDepth = 100;

/**
 * Parses all YAML documents in the text of a Compose file.
 * @throws OperatingError `COMPOSE_INVALID` if the YAML is malformed, expands too much, or is not a mapping at the top
 *   level
 */
export function parseDocuments(text: string, file: string): readonly Document[] {
  const lineCounter = new LineCounter();
  const at = (offset: number, path: Path): Position => ({ file, line: lineCounter.linePos(offset).line, path });
  // Duplicate keys and anchors are handled here rather than by the YAML library, because the library's checks take
  // quadratic time.
  return parseAllDocuments(text, { schema: 'failsafe', lineCounter, prettyErrors: false, uniqueKeys: false }).map(
    (document) => {
      const [error] = document.errors;
      if (error) throw invalidFileError(at(error.pos[0], []), error.message);
      const resets: Path[] = [];
      const anchored = anchoredValues(document);
      let nodeCount = 0;

      function resolved(yaml: unknown, position: Position): unknown {
        if (++nodeCount > maxNodes || position.path.length > maxDepth)
          throw invalidFileError({ ...position, path: position.path.slice(0, 3) }, 'aliases expand without bound');
        if (!isAlias(yaml)) return yaml;
        if (!anchored.get(yaml)) throw invalidFileError(position, `unknown anchor "${yaml.source}"`);
        return anchored.get(yaml);
      }

      /**
       * Returns the entries of a mapping, with `<<` merge keys expanded. The mapping's own keys override merged keys,
       * and among merged mappings the first one wins.
       */
      function pairsOf(
        map: YAMLMap,
        position: Position,
        depth: number,
      ): Map<string, { value: unknown; offset: number }> {
        if (depth > maxDepth) throw invalidFileError(position, 'aliases expand without bound');
        const pairs = new Map<string, { value: unknown; offset: number }>();
        const own = new Set<unknown>();
        for (const pair of map.items) {
          const key = resolved(pair.key, position);
          if (!isScalar(key)) throw invalidFileError(position, 'keys must be strings');
          const offset = key.range?.[0] ?? 0;
          if (own.has(key.value))
            throw invalidFileError(at(offset, position.path), `keys must be unique: ${String(key.value)}`);
          own.add(key.value);
          if (key.value !== '<<') {
            pairs.set(String(key.value), { value: pair.value, offset });
            continue;
          }
          const value = resolved(pair.value, position);
          for (const item of isSeq(value) ? value.items : [value]) {
            const merged = resolved(item, position);
            if (!isMap(merged)) throw invalidFileError(position, '<< takes a mapping or a list of mappings');
            for (const [name, one] of pairsOf(merged, position, depth + 1)) if (!pairs.has(name)) pairs.set(name, one);
          }
        }
        return pairs;
      }

      /** Converts a YAML value to a list of one `Node`. Returns an empty list for a value tagged `!reset`. */
      function convert(source: unknown, position: Position): Node[] {
        const yaml = resolved(source, position);
        if (!isMap(yaml) && !isSeq(yaml) && !isScalar(yaml)) return [{ ...position, type: 'null', text: '' }];
        if (yaml.tag === '!reset' || yaml.tag === '!override') resets.push(position.path);
        if (yaml.tag === '!reset') return [];
        if (isScalar(yaml)) {
          const value = String(yaml.value);
          const isPlain = yaml.type === 'PLAIN' && yaml.tag !== 'tag:yaml.org,2002:str';
          return [{ ...position, ...(isPlain ? plainScalar(value) : { type: 'string', text: value }) }];
        }
        if (isSeq(yaml)) {
          const items = yaml.items.flatMap((item, index) =>
            convert(item, at((item as Alias).range?.[0] ?? 0, [...position.path, index])),
          );
          return [{ ...position, type: 'list', items }];
        }
        const entries = [...pairsOf(yaml, position, 0)].flatMap(([key, { value, offset }]) =>
          convert(value, at(offset, [...position.path, key])).map((node) => [key, node] as const),
        );
        return [{ ...position, type: 'mapping', entries: new Map(entries) }];
      }

      const start = at(document.range[0], []);
      const [root] = convert(document.contents, start);
      if (root?.type !== 'mapping') throw invalidFileError(start, 'the top level must be a mapping');
      return { root, resets };
    },
  );
}

/** Maps each alias in the document to its value, which is the closest preceding value with that anchor. */
function anchoredValues(document: YamlDocument): ReadonlyMap<Alias, unknown> {
  const [anchors, values] = [new Map<string, unknown>(), new Map<Alias, unknown>()];
  visit(document, {
    Alias: (_, alias) => void values.set(alias, anchors.get(alias.source)),
    Value: (_, value) => void (value.anchor && anchors.set(value.anchor, value)),
  });
  return values;
}

function plainScalar(text: string): Scalar {
  if (/^(~|null|Null|NULL|)$/.test(text)) return { type: 'null', text: '' };
  if (/^(true|True|TRUE|false|False|FALSE)$/.test(text)) return { type: 'boolean', text: text.toLowerCase() };
  const digits = text.startsWith('_') ? text : text.replaceAll('_', '');
  const [, sign, whole] = /^([-+]?)(0x[\da-f]+|0o?[0-7]+|0b[01]+|0|[1-9]\d*)$/i.exec(digits) ?? [];
  if (whole !== undefined && whole.length < 70) {
    const value = BigInt(whole.replace(/^0(?=\d)/, '0o'));
    if (value < 2n ** 64n) return { type: 'number', text: String(sign === '-' ? -value : value) };
  }
  const isFloat = /^[-+]?(\.\d+|\d+(\.\d*)?)(e[-+]?\d+)?$/i.test(digits) && Number.isFinite(Number(digits));
  return isFloat ? { type: 'number', text: goFloatText(Number(digits)) } : { type: 'string', text };
}

/** Formats a float as Go's `%v` does, so that a container's environment gets the same text as with Docker Compose. */
function goFloatText(value: number): string {
  const exponential = value.toExponential();
  const exponent = Number(exponential.split('e')[1]);
  return exponent < -4 || exponent >= 6 ? exponential.replace(/(?<=e[-+])(?=\d$)/, '0') : String(value);
}
