/**
 * Parses a YAML document into a tree in which each value carries its file, line and key path. Anchors and merge keys
 * are resolved. Plain scalars get the same types as in Go's YAML library: `0440` is an octal number, and `yes` is a
 * string.
 */
import { OperatingError } from '@flotilla/base';
import { type Path, pathText } from '@flotilla/base/schema';
import { goScalars, parseYamlStream } from '@flotilla/base/parse-yaml';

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
  const tags = new WeakMap<object, string>();
  const documents = parseYamlStream(text, {
    scalars: (source) => new TypedScalar(source),
    onTag(tag, value) {
      const node = typeof value === 'object' && value ? value : new TypedScalar((value as string | null) ?? '');
      tags.set(node, tag);
      return node;
    },
    fail: (reason, { line }) => invalidFileError({ file, line, path: [] }, reason),
  });
  const written = documents.filter(({ value }) => value !== null);
  return written.map(({ value: contents, line, lineOf }) => {
    const resets: Path[] = [];
    let nodeCount = 0;

    /** Converts a YAML value to a list of one `Node`. Returns an empty list for a value tagged `!reset`. */
    function convert(value: unknown, position: Position): Node[] {
      if (++nodeCount > maxNodes || position.path.length > maxDepth)
        throw invalidFileError({ ...position, path: position.path.slice(0, 3) }, 'aliases expand without bound');
      if (value === null) return [{ ...position, type: 'null', text: '' }];
      if (typeof value !== 'object') return [{ ...position, type: 'string', text: value as string }];
      const tag = tags.get(value);
      if (tag === '!reset' || tag === '!override') resets.push(position.path);
      if (tag === '!reset') return [];
      if (value instanceof TypedScalar) return [{ ...position, ...value.scalar }];
      const child = (key: string | number, inner: unknown): Node[] =>
        convert(inner, { file, line: lineOf(value, key) ?? position.line, path: [...position.path, key] });
      if (Array.isArray(value))
        return [{ ...position, type: 'list', items: value.flatMap((item, i) => child(i, item)) }];
      const entries = Object.entries(value).flatMap(([key, inner]) =>
        child(key, inner).map((one) => [key, one] as const),
      );
      return [{ ...position, type: 'mapping', entries: new Map(entries) }];
    }

    const start = { file, line, path: [] };
    const [root] = convert(contents, start);
    if (root?.type !== 'mapping') throw invalidFileError(start, 'the top level must be a mapping');
    return { root, resets };
  });
}

/** A scalar without quotes. If it is a key, the parser turns it into a string, which gives the text as it is written. */
class TypedScalar {
  readonly #source: string;
  readonly scalar: Scalar;
  readonly [Symbol.toStringTag] = 'TypedScalar';

  constructor(source: string) {
    this.#source = source;
    this.scalar = typeScalar(source);
  }

  toString(): string {
    return this.#source;
  }
}

function typeScalar(source: string): Scalar {
  const value = goScalars(source);
  if (value === null) return { type: 'null', text: '' };
  if (typeof value === 'number') return { type: 'number', text: goFloatText(value) };
  if (typeof value === 'bigint') return { type: 'number', text: String(value) };
  return typeof value === 'boolean' ? { type: 'boolean', text: String(value) } : { type: 'string', text: source };
}

/** Formats a float as Go's `%v` does, so that a container's environment gets the same text as with Docker Compose. */
function goFloatText(value: number): string {
  const exponential = value.toExponential();
  const exponent = Number(exponential.split('e')[1]);
  return exponent < -4 || exponent >= 6 ? exponential.replace(/(?<=e[-+])(?=\d$)/, '0') : String(value);
}
