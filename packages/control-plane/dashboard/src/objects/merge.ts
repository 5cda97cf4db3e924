/** Edits the text of a draft on the user's behalf, and leaves all else in it as it was typed. */
import { formatYaml, formatYamlDocument } from '@flotilla/base/format-yaml';
import { parseYaml } from '@flotilla/base/parse-yaml';
import { type Document, isMap, isScalar, isSeq, parseDocument, visit } from 'yaml';
import { type KindSchema, type MergedValue, fieldOf, isFields, isSame, mergeValues } from './merge-values.ts';

/** Keeps every scalar as text, so that values such as `0644` and `yes` stay as they were typed. */
const parseVerbatim = (text: string): Document => parseDocument(text, { schema: 'failsafe' });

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

const toNode = (value: unknown): unknown => parseVerbatim(formatYaml(value)).contents;

/** Changes the node of the `own` value so that it has the `merged` one, and keeps the parts that are the same. */
function updateNode(
  node: unknown,
  { own, merged }: Record<'own' | 'merged', unknown>,
  origins: MergedValue['origins'],
): unknown {
  if (isSame(own, merged)) return node;
  if (isSeq(node) && Array.isArray(own) && Array.isArray(merged)) {
    node.items = merged.map((item: unknown) => {
      const index = own.indexOf(origins.get(item));
      return index < 0 ? toNode(item) : updateNode(node.items[index], { own: own[index], merged: item }, origins);
    });
    return node;
  }
  if (!isMap(node) || !isFields(own) || !isFields(merged)) return toNode(merged);
  for (const key of Object.keys({ ...own, ...merged })) {
    const values = { own: fieldOf(own, key), merged: fieldOf(merged, key) };
    if (values.merged === undefined) node.delete(key);
    else if (!isSame(values.own, values.merged))
      node.set(node.has(key) ? key : toNode(key), updateNode(node.get(key, true), values, origins));
  }
  return node;
}

/** Returns undefined if the text is not valid YAML. */
function readValue(text: string): unknown {
  try {
    return parseYaml(text).value;
  } catch {
    // The API server's verdict on the draft names the mistake.
    return undefined;
  }
}

export interface Merged {
  readonly text: string;
  /** The fields that both sides have changed. The text keeps its own values for them. */
  readonly conflicts: readonly string[];
}

/** Adds to a text the changes that have led from `base` to `current`. Returns undefined if it is no valid YAML map. */
export function mergeChanges(
  text: string,
  { base, current }: Record<'base' | 'current', unknown>,
  schema: KindSchema,
): Merged | undefined {
  const [document, own] = [parseVerbatim(text), readValue(text)];
  if (document.errors.length > 0 || !isFields(own)) return undefined;
  const { value, conflicts, origins } = mergeValues({ base, own, theirs: current }, schema);
  // An edit of a node with an anchor would also change its aliases, so such a text is written anew.
  let hasAlias = false;
  visit(document, { Alias: () => void (hasAlias = true) });
  if (hasAlias) return { text: formatYaml(value), conflicts };
  updateNode(document.contents, { own, merged: value }, origins);
  // Without the marker, the API server would mistake a flow-style map for JSON.
  const edited = formatYamlDocument(document).replace(/^(?=\{)/, '---\n');
  // The nodes don't match the value if the text has a merge key, or a key such as `yes` that means something else.
  return { text: isSame(readValue(edited), value) ? edited : formatYaml(value), conflicts };
}
