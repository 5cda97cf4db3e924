/**
 * Parses all YAML and JSON that users write: files, request bodies and charts. It also runs in a browser. The parser is
 * `js-yaml` 4, which agrees best with Go's. This file bounds what aliases expand to, because a few bytes of them can
 * mean gigabytes, or a circular value.
 */
import { type EventType, type LoadOptions, FAILSAFE_SCHEMA, type State, Type, YAMLException, loadAll } from 'js-yaml';
import { createLineIndex, mergeTag } from './lines.ts';
import { type ScalarRules, kubernetesScalars } from './scalars.ts';

export { flattenLists } from './lists.ts';
export { type ScalarRules, coreScalars, goScalars, kubernetesScalars, textScalars } from './scalars.ts';

export interface YamlPosition {
  readonly line: number;
  readonly column: number;
}

export interface YamlOptions {
  /** Creates the error for invalid text. Default: an Error such as "line 3: bad indentation". */
  readonly fail?: (reason: string, at: YamlPosition, code?: 'REPEATED_KEY') => Error;
  /** Default: `kubernetesScalars`. */
  readonly scalars?: ScalarRules;
  /** Whether the last value of a repeated key wins, as in kubectl. Default: such a key is an error. */
  readonly allowsRepeatedKeys?: boolean;
  /**
   * Whether `<<` overwrites the keys before it, as in kubectl. In YAML's specification and in Compose, a mapping's own
   * keys win. Default: true with `kubernetesScalars`.
   */
  readonly mergesInOrder?: boolean;
  /** Returns the value of a node with a tag such as `!reset`. Default: the tag is ignored. */
  readonly onTag?: (tag: string, value: unknown) => unknown;
  /** The maximum size of all documents as JSON. Default: ten times the text's length, and at least 16 million. */
  readonly maxLength?: number;
  /** The maximum nesting of a document. Default: 1,000. */
  readonly maxDepth?: number;
}

export interface YamlDocument {
  /** An empty document is null. */
  readonly value: unknown;
  readonly line: number;
  /** Returns the line of a key or an item of one of the document's mappings or lists. */
  lineOf(container: object, key: string | number): number | undefined;
}

const repeatedKeyReason = 'duplicated mapping key';
const tooLarge = 'the document is too large after its aliases are expanded';

/** Files that were joined with `cat` have a byte order mark at the start of each part. This one starts no document. */
const strayByteOrderMark =
  /\uFEFF(?<=\n\uFEFF)(?<!(?:^|(?:^|\n)\uFEFF?---.*\r?\n)(?:[ \t]*(?:#.*)?\r?\n)*\uFEFF)(?!(?:[ \t]*(?:#.*)?\r?\n)*(?:---|[{%]|$))/;

const failAtLine: NonNullable<YamlOptions['fail']> = (reason, { line }) => new Error(`line ${line}: ${reason}`);

/** Parses a stream of YAML documents, or JSON objects in a row. */
export function parseYamlStream(text: string, options: YamlOptions = {}): readonly YamlDocument[] {
  const { maxLength = Math.max(10 * text.length, 16e6), maxDepth = 1000, fail = failAtLine } = options;
  const { scalars = kubernetesScalars, mergesInOrder = scalars === kubernetesScalars } = options;
  const [documents, index, budget] = [[] as YamlDocument[], createLineIndex({ mergesInOrder }), { left: maxLength }];
  const countList = listCounter(maxLength);
  let [firstLine, line] = [1, 1];
  const listener = (event: EventType, state: State): void => {
    line = firstLine + state.line;
    index.onEvent(event, state, line);
    if (event === 'close') countList(state.result);
  };
  const limits = { maxTotalMergeKeys: Math.max(text.length, 1e6) } as LoadOptions;
  const loadOptions = { ...limits, schema: createSchema(options), json: options.allowsRepeatedKeys ?? false, listener };
  try {
    const stray = strayByteOrderMark.exec(text);
    if (stray) {
      line = text.slice(0, stray.index).split('\n').length;
      throw new RangeError('a byte order mark is inside a document: put a line with --- between joined files');
    }
    for (const part of splitJsonStream(text.replace(/^\uFEFF/gm, ''))) {
      for (const value of loadAll(part, null, loadOptions)) {
        line = index.documentLines[documents.length] ?? line;
        checkExpansion(value, budget, maxDepth);
        documents.push({ value: value ?? null, line, lineOf: index.lineOf });
      }
      firstLine += part.split('\n').length - 1;
    }
  } catch (error) {
    if (error instanceof RangeError) throw fail(error.message, { line, column: 1 });
    if (!(error instanceof YAMLException)) throw error;
    // The parser adds a line break, so it would place an error at the end of the text on a line that does not exist.
    const lastLine = text.trimEnd().split('\n').length;
    const at = { line: Math.min(firstLine + error.mark.line, lastLine), column: error.mark.column + 1 };
    const code = error.reason === repeatedKeyReason ? 'REPEATED_KEY' : undefined;
    throw fail(describeError(error) + describeFalseSpace(text), at, code);
  }
  return documents;
}

/** Parses text that has one document, apart from empty ones. */
export function parseYaml(text: string, options: YamlOptions = {}): YamlDocument {
  const [first, second] = parseYamlStream(text, options).filter(({ value }) => value !== null);
  const { fail = failAtLine } = options;
  if (second) throw fail('a second document starts here, but only one is read', { ...second, column: 1 });
  return first ?? { value: null, line: 1, lineOf: () => undefined };
}

/** Splits text before each JSON object that directly follows another one. */
function splitJsonStream(text: string): readonly string[] {
  if (!/^\s*\{\s*["}]/.test(text)) return [text];
  const starts = [0];
  let depth = 0;
  for (const { 0: token, 1: gap, index } of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"?|\{|\}(?=(\s*\{)?)/g)) {
    if (token === '{') depth += 1;
    else if (token[0] === '}' && --depth === 0 && gap !== undefined) starts.push(index + token.length);
  }
  return starts.map((start, i) => text.slice(start, starts[i + 1]));
}

function createSchema({ scalars = kubernetesScalars, onTag }: YamlOptions) {
  const standard = 'tag:yaml.org,2002:';
  const construct = (value: unknown, tag = ''): unknown => {
    if (!tag.startsWith(standard)) return onTag ? onTag(tag, value) : value;
    if (typeof value !== 'string') return value;
    if (tag === `${standard}binary`) return decodeBinary(value);
    return tag === `${standard}timestamp` ? value : scalars(value);
  };
  return FAILSAFE_SCHEMA.extend({
    implicit: [
      new Type(mergeTag, { kind: 'scalar', resolve: (text: unknown) => text === '<<' }),
      new Type('plain', { kind: 'scalar', construct: (text: string | null) => scalars(text ?? '') }),
    ],
    explicit: (['scalar', 'sequence', 'mapping'] as const).map(
      (kind) => new Type('', { kind, multi: true, construct }),
    ),
  });
}

/** Decodes `!!binary` to text, as Go does. */
function decodeBinary(base64: string): string {
  if (!/^[\sA-Za-z\d+/]*(?:=\s*){0,2}$/.test(base64) || base64.replace(/\s/g, '').length % 4 !== 0)
    throw new RangeError('the !!binary value is not base64');
  return new TextDecoder().decode(Uint8Array.from(atob(base64), (character) => character.charCodeAt(0)));
}

/** The library's own message quotes the surrounding lines, which may hold a password. */
function describeError({ reason, mark }: YAMLException): string {
  if (reason.startsWith('cannot merge')) return '<< takes a mapping or a list of mappings';
  if (reason === 'expected valid JSON character') return 'a quoted string has a control character: write it as \\xNN';
  if (reason !== repeatedKeyReason) return reason;
  const [, key] = /^["']?([\w./-]+)["']? *:/.exec(mark.buffer.slice(mark.position)) ?? [];
  return key === undefined ? reason : `key "${key}" already set in map`;
}

/** Matches a character that looks like a space, or like nothing, in an indentation or after a colon or a dash. */
const falseSpace = /[\u00A0\u2000-\u200B\u202F\u205F\u3000](?<=(?:^[ \t]{0,200}|[:-]).)/m;

/** Returns a hint to append to an error, or nothing. Text from a web page often has such spaces, which fail elsewhere. */
export function describeFalseSpace(text: string): string {
  const found = falseSpace.exec(text);
  if (!found) return '';
  const line = text.slice(0, found.index).split('\n').length;
  const code = found[0].charCodeAt(0).toString(16).toUpperCase().padStart(4, '0');
  const name = code === '00A0' ? 'a no-break space' : 'a typographic space';
  return `; line ${line} has ${name} (U+${code}), which YAML does not read as a space`;
}

/**
 * Returns a function that limits the total size of lists during parsing. If a list is used as a key, the parser joins
 * its items into one string, before `checkExpansion` could see it.
 */
function listCounter(maxLength: number): (value: unknown) => void {
  // The parser reports some lists twice.
  let left = 2 * maxLength;
  return (value) => {
    if (!Array.isArray(value)) return;
    for (const item of value) left -= typeof item === 'string' ? item.length + 1 : 1;
    if (left < 0) throw new RangeError(tooLarge);
  };
}

/** Checks that a value can be written as JSON within the limits. It counts a lower bound of the JSON's length. */
function checkExpansion(value: unknown, budget: { left: number }, depth: number): void {
  budget.left -= typeof value === 'string' ? value.length : 1;
  if (budget.left < 0) throw new RangeError(tooLarge);
  if (depth === 0) throw new RangeError('exceeded max depth');
  if (typeof value === 'number' && !Number.isFinite(value)) throw new RangeError(`${value} is not a JSON value`);
  if (typeof value !== 'object' || value === null) return;
  for (const [key, inner] of Object.entries(value)) {
    budget.left -= key.length;
    checkExpansion(inner, budget, depth - 1);
  }
}
