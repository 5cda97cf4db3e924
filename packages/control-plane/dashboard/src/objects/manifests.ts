/** The objects in a text that the user wants to create: YAML documents or JSON, with Lists unpacked. */
import { type Document, isMap, isSeq, parseAllDocuments, stringify } from 'yaml';

export interface Manifest {
  readonly apiVersion: string;
  readonly kind: string;
  /** The name, or else the `generateName`. Empty if it has neither. */
  readonly name: string;
  /** Whether the server chooses the name, so that each request creates another object. */
  readonly generatesName: boolean;
  readonly namespace: string | undefined;
  /** The object alone. */
  readonly yaml: string;
  /** The group and kind that a CustomResourceDefinition defines, as `example.com/Widget`. */
  readonly defines: string | undefined;
}

export type ParsedManifests = { readonly manifests: readonly Manifest[] } | { readonly problem: string };

const apiVersionPattern = /^([a-z\d][a-z\d.-]*\/)?[a-z\d]+$/;

/** Only the server interprets values, as it does for kubectl. Here they stay text, so `0644` and `yes` arrive as they were typed. */
export function parseManifests(text: string): ParsedManifests {
  const documents: readonly Document.Parsed[] = parseAllDocuments(text, { schema: 'failsafe' });
  const [error] = documents.flatMap(({ errors }) => errors);
  // The lines after the first quote the text.
  if (error) return { problem: `This is not valid YAML: ${error.message.replace(/:\n[^]*/, '')}` };
  const manifests: Manifest[] = [];
  for (const { contents, range } of documents) {
    // An empty document, or one with only comments, has a value that takes no space.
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

/** Returns the end of a sentence if the node is not an object. @param source undefined for an item of a List. */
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
    // The marker keeps the server from taking an item in flow style for JSON.
    return `---\n${stringify(node, { schema: 'failsafe', lineWidth: 0 })}`;
  } catch (error) {
    if (error instanceof Error && error.message.startsWith('Unresolved alias')) return undefined;
    throw error;
  }
}

function textAt(node: unknown, ...path: readonly string[]): string | undefined {
  const value = isMap(node) ? node.getIn(path) : undefined;
  return typeof value === 'string' && value !== '' ? value : undefined;
}
