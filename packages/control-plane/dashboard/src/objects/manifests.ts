/**
 * Parses the text on the Create page into individual manifests. The text can be YAML documents or JSON, and a List is
 * split into its items.
 */
import { formatYamlDocument } from '@flotilla/base/yaml';
import { Document, isMap, isSeq, parseAllDocuments } from 'yaml';

export interface Manifest {
  readonly apiVersion: string;
  readonly kind: string;
  /** The object's name, or its `generateName` if it has no name. Empty if it has neither. */
  readonly name: string;
  /** True if the API server generates the name, so that every create request makes a new object. */
  readonly generatesName: boolean;
  readonly namespace: string | undefined;
  /** The YAML text of this single object. */
  readonly yaml: string;
  /** For a CustomResourceDefinition, the group and kind that it defines, e.g. `example.com/Widget`. */
  readonly defines: string | undefined;
}

export type ParsedManifests = { readonly manifests: readonly Manifest[] } | { readonly problem: string };

const apiVersionPattern = /^([a-z\d][a-z\d.-]*\/)?[a-z\d]+$/;

/**
 * Splits YAML or JSON text into manifests, or returns a problem to show to the user. Scalars are kept as strings and
 * only the API server interprets them, so values such as `0644` and `yes` are sent exactly as typed.
 */
export function parseManifests(text: string): ParsedManifests {
  const documents: readonly Document.Parsed[] = parseAllDocuments(text, { schema: 'failsafe' });
  const [error] = documents.flatMap(({ errors }) => errors);
  // Show only the first line of the parser's message, because the following lines just quote the input.
  if (error) return { problem: `This is not valid YAML: ${error.message.replace(/:\n[^]*/, '')}` };
  const manifests: Manifest[] = [];
  for (const { contents, range } of documents) {
    // Skip a document that is empty or has only comments. The parser gives such a document a value with a zero-length
    // range.
    if (!contents || contents.range[0] === contents.range[1]) continue;
    const items = isMap(contents) && textAt(contents, 'kind')?.endsWith('List') && contents.get('items');
    for (const node of isSeq(items) ? items.items : [contents]) {
      const found = toManifest(node, node === contents ? text.slice(range[0], range[1]) : undefined);
      if (typeof found === 'string') return { problem: `Object ${manifests.length + 1} ${found}.` };
      manifests.push(found);
    }
  }
  return { manifests };
}

/**
 * Converts a YAML node to a manifest. If the node is not a valid object, returns the problem as the end of a sentence
 * that begins with "Object N".
 * @param source the text of the YAML document, or undefined for an item of a List
 */
function toManifest(node: unknown, source: string | undefined): Manifest | string {
  const [apiVersion, kind] = [textAt(node, 'apiVersion'), textAt(node, 'kind')];
  if (!apiVersion || !kind) return 'needs an apiVersion and a kind';
  if (!apiVersionPattern.test(apiVersion)) return `has the invalid apiVersion "${apiVersion}"`;
  const yaml = source ?? formatItem(node);
  if (yaml === undefined) return 'refers to an anchor outside of itself';
  const defines = `${textAt(node, 'spec', 'group')}/${textAt(node, 'spec', 'names', 'kind')}`;
  return {
    apiVersion,
    kind,
    name: textAt(node, 'metadata', 'name') ?? textAt(node, 'metadata', 'generateName') ?? '',
    generatesName: textAt(node, 'metadata', 'name') === undefined,
    namespace: textAt(node, 'metadata', 'namespace'),
    yaml,
    defines: kind === 'CustomResourceDefinition' ? defines : undefined,
  };
}

function formatItem(node: unknown): string | undefined {
  try {
    // The `---` marker prevents the API server from mistaking a flow-style item, which starts with `{`, for JSON.
    return `---\n${formatYamlDocument(new Document(node, { schema: 'failsafe' }))}`;
  } catch (error) {
    if (error instanceof Error && error.message.startsWith('Unresolved alias')) return undefined;
    throw error;
  }
}

function textAt(node: unknown, ...path: readonly string[]): string | undefined {
  const value = isMap(node) ? node.getIn(path) : undefined;
  return typeof value === 'string' && value !== '' ? value : undefined;
}
