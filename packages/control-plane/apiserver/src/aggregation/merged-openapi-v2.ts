/** OpenAPI v2 is a single document, so the specs of aggregated API servers are merged into ours. */
import { type OpenApiV2Document, deepEqual } from '@flotilla/api';
import { isRecord } from '@flotilla/base';

/** The spec of an aggregated API server, and the path prefixes that it serves. */
export interface PublishedElsewhere {
  readonly document: unknown;
  /** Such as `/apis/example.com/v1`. */
  readonly roots: readonly string[];
}

type Json = Readonly<Record<string, unknown>>;
type Definitions = Record<string, OpenApiV2Document['definitions'][string]>;

const reference = '#/definitions/';

export function mergedOpenApiV2(own: OpenApiV2Document, others: readonly PublishedElsewhere[]): OpenApiV2Document {
  const paths = { ...own.paths };
  const definitions: Definitions = { ...own.definitions };
  for (const { document, roots } of others) {
    if (!isRecord(document)) continue;
    const all = Object.entries(partOf(document, 'paths'));
    const kept = all.filter(([path]) => roots.some((root) => path === `${root}/` || path.startsWith(`${root}/`)));
    const named = renamed(partOf(document, 'definitions'), reachable(kept, document), definitions);
    Object.assign(definitions, named.definitions);
    for (const [path, item] of kept) paths[path] = pathItem(named.rewritten(item) as Json);
  }
  return { ...own, paths, definitions };
}

function partOf(document: Json, name: string): Json {
  const part = document[name];
  return isRecord(part) ? part : {};
}

function referencesIn(value: unknown): readonly string[] {
  const found = JSON.stringify(value).matchAll(/"\$ref":"#\/definitions\/([^"]+)"/g);
  return [...found].map(([, name = '']) => name);
}

/** The names of all definitions that paths refer to, directly or through others. */
function reachable(paths: unknown, document: Json): ReadonlySet<string> {
  const definitions = partOf(document, 'definitions');
  const found = new Set(referencesIn(paths));
  for (const name of found) for (const next of referencesIn(definitions[name] ?? {})) found.add(next);
  return found;
}

/**
 * If two definitions have the same name but differ, the later one is renamed. The apimachinery types are the same
 * everywhere.
 */
function renamed(
  theirs: Json,
  wanted: ReadonlySet<string>,
  taken: Definitions,
): { readonly definitions: Definitions; rewritten(value: unknown): unknown } {
  const names = new Map<string, string>();
  for (const name of wanted) {
    const known = taken[name];
    if (!known || deepEqual(known, theirs[name]) || name.startsWith('io.k8s.apimachinery.')) continue;
    let number = 2;
    while (`${name}_v${number}` in taken) number++;
    names.set(name, `${name}_v${number}`);
  }
  const rewritten = (value: unknown): unknown =>
    JSON.parse(JSON.stringify(value), (key, part: unknown) => {
      if (key !== '$ref' || typeof part !== 'string') return part;
      const name = part.slice(reference.length);
      return reference + (names.get(name) ?? name);
    });
  const added = [...wanted].filter((name) => name in theirs && (!(name in taken) || names.has(name)));
  const definitions = added.map((name) => [names.get(name) ?? name, rewritten(theirs[name])] as const);
  return { definitions: Object.fromEntries(definitions) as Definitions, rewritten };
}

/** Adds the empty lists that another server leaves out, because our document always has them. */
function pathItem(item: Json): OpenApiV2Document['paths'][string] {
  const empty = { tags: [], description: '', operationId: '', produces: [], consumes: [], schemes: [], parameters: [] };
  const methods = Object.entries(item).map(([method, operation]) => [
    method,
    isRecord(operation) ? { ...empty, responses: {}, ...operation } : operation,
  ]);
  return { parameters: [], ...Object.fromEntries(methods) } as OpenApiV2Document['paths'][string];
}
