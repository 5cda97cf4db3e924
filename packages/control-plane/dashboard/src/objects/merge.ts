/** Edits the text of a draft on the user's behalf, and leaves all else in it as it was typed. */
import { formatYaml, formatYamlDocument } from '@flotilla/base/format-yaml';
import { parseYaml } from '@flotilla/base/parse-yaml';
import { type Document, isMap, isScalar, parseDocument } from 'yaml';

type Path = readonly (string | number)[];

/** Keeps every scalar as text, so that values such as `0644` and `yes` stay as they were typed. */
const parseVerbatim = (text: string): Document => parseDocument(text, { schema: 'failsafe' });

const isContainer = (value: unknown): value is Record<string, unknown> => typeof value === 'object' && value !== null;

function isSame(one: unknown, other: unknown): boolean {
  if (!isContainer(one) || !isContainer(other)) return one === other;
  return Object.keys({ ...one, ...other }).every((key) => isSame(one[key], other[key]));
}

/** Returns the resourceVersion that a text names, or an empty string. */
export function readVersion(text: string): string {
  const version = parseVerbatim(text).getIn(['metadata', 'resourceVersion']);
  return typeof version === 'string' && !/^(0|null|~)$/.test(version) ? version : '';
}

/** Returns the text with this resourceVersion, or undefined if it has no `metadata` to put it in. */
export function withVersion(text: string, version: string): string | undefined {
  const metadata = parseVerbatim(text).get('metadata');
  if (!isMap(metadata)) return undefined;
  const present = metadata.get('resourceVersion', true);
  if (present?.range) return `${text.slice(0, present.range[0]).trimEnd()} "${version}"${text.slice(present.range[1])}`;
  const firstKey = metadata.items[0]?.key;
  const start = isScalar(firstKey) ? firstKey.range?.[0] : undefined;
  if (start === undefined) return undefined;
  const separator = metadata.flow ? ', ' : `\n${' '.repeat(start - text.lastIndexOf('\n', start) - 1)}`;
  return `${text.slice(0, start)}"resourceVersion": "${version}"${separator}${text.slice(start)}`;
}

function setField(document: Document, path: Path, value: unknown): void {
  if (value === undefined) return void document.deleteIn(path);
  const key = path.at(-1);
  const node = (one: unknown): unknown => parseVerbatim(formatYaml(one)).contents;
  document.setIn([...path.slice(0, -1), document.hasIn(path) ? key : node(key)], node(value));
}

export interface Merged {
  readonly text: string;
  /** The fields that both sides have changed. The text keeps its own values for them. */
  readonly conflicts: readonly string[];
}

/** Adds to a text the changes that have led from `base` to `current`. Returns undefined if it is no valid YAML map. */
export function mergeChanges(text: string, { base, current }: Record<'base' | 'current', unknown>): Merged | undefined {
  const document = parseVerbatim(text);
  if (document.errors.length > 0 || !isMap(document.contents)) return undefined;
  const conflicts: string[] = [];
  const merge = (path: Path, old: unknown, theirs: unknown, own: unknown): void => {
    if (isSame(old, theirs) || isSame(own, theirs)) return;
    if (isSame(old, own)) return setField(document, path, theirs);
    const before = old ?? {};
    // Items of lists are matched by their position, which is safe only if neither side has added or removed one.
    const lengths = [before, theirs, own].map((one) => (Array.isArray(one) ? one.length : undefined));
    if (!isContainer(before) || !isContainer(theirs) || !isContainer(own) || new Set(lengths).size > 1)
      return void conflicts.push(path.join('.'));
    for (const key of Object.keys({ ...before, ...theirs }))
      merge([...path, Array.isArray(own) ? Number(key) : key], before[key], theirs[key], own[key]);
  };
  merge([], base, current, parseYaml(text).value);
  // Without the marker, the API server would mistake a flow-style map for JSON.
  return { text: formatYamlDocument(document).replace(/^(?=\{)/, '---\n'), conflicts };
}
