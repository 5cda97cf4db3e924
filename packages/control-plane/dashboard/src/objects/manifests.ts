/**
 * Parses the text on the Create page into individual manifests. The text can be YAML documents or JSON, and a List is
 * split into its items.
 */
import { stringifyExactJson } from '@flotilla/base/exact-json';
import { parseYamlStream } from '@flotilla/base/parse-yaml';

export interface Manifest {
  readonly apiVersion: string;
  readonly kind: string;
  /** The object's name, or its `generateName` if it has no name. Empty if it has neither. */
  readonly name: string;
  /** True if the API server generates the name, so that every create request makes a new object. */
  readonly generatesName: boolean;
  readonly namespace: string | undefined;
  /** This single object, as JSON, which is a form of YAML. */
  readonly yaml: string;
  /** For a CustomResourceDefinition, the group and kind that it defines, e.g. `example.com/Widget`. */
  readonly defines: string | undefined;
}

export type ParsedManifests = { readonly manifests: readonly Manifest[] } | { readonly problem: string };

const apiVersionPattern = /^([a-z\d][a-z\d.-]*\/)?[a-z\d]+$/;

/** Splits YAML or JSON text into manifests, or returns a problem to show to the user. */
export function parseManifests(text: string): ParsedManifests {
  let documents;
  try {
    documents = parseYamlStream(text).filter(({ value }) => value !== null);
  } catch (error) {
    return { problem: `This is not valid YAML: ${(error as Error).message}` };
  }
  const manifests: Manifest[] = [];
  for (const { value } of documents) {
    const items = textAt(value, 'kind')?.endsWith('List') && valueAt(value, ['items']);
    for (const node of Array.isArray(items) ? items : [value]) {
      const found = toManifest(node);
      if (typeof found === 'string') return { problem: `Object ${manifests.length + 1} ${found}.` };
      manifests.push(found);
    }
  }
  return { manifests };
}

/** If the value is not a valid object, returns the problem as the end of a sentence that begins with "Object N". */
function toManifest(node: unknown): Manifest | string {
  const [apiVersion, kind] = [textAt(node, 'apiVersion'), textAt(node, 'kind')];
  if (!apiVersion || !kind) return 'needs an apiVersion and a kind';
  if (!apiVersionPattern.test(apiVersion)) return `has the invalid apiVersion "${apiVersion}"`;
  const defines = `${textAt(node, 'spec', 'group')}/${textAt(node, 'spec', 'names', 'kind')}`;
  return {
    apiVersion,
    kind,
    name: textAt(node, 'metadata', 'name') ?? textAt(node, 'metadata', 'generateName') ?? '',
    generatesName: textAt(node, 'metadata', 'name') === undefined,
    namespace: textAt(node, 'metadata', 'namespace'),
    yaml: stringifyExactJson(node),
    defines: kind === 'CustomResourceDefinition' ? defines : undefined,
  };
}

function valueAt(node: unknown, path: readonly string[]): unknown {
  return path.reduce((parent, key) => (parent as Record<string, unknown> | null | undefined)?.[key], node);
}

function textAt(node: unknown, ...path: readonly string[]): string | undefined {
  const value = valueAt(node, path);
  return typeof value === 'string' && value !== '' ? value : undefined;
}
