/**
 * Merges the OpenAPI v2 specs of aggregated API servers into this server's spec, because OpenAPI v2 is served as a
 * single document.
 */
import { type OpenApiV2Document, deepEqual } from '@flotilla/api';
import { isRecord, stringifyExactJson, parseExactJson } from '@flotilla/base';

/** The spec of an aggregated API server, and the path prefixes that it serves. */
export interface PublishedElsewhere {
  readonly document: unknown;
  /** The path prefixes of the server's group versions, such as `/apis/example.com/v1`. */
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
  const found = stringifyExactJson(value).matchAll(/"\$ref":"#\/definitions\/([^"]+)"/g);
  return [...found].map(([, name = '']) => name);
}

/** Returns the names of all definitions that the paths reference, directly or through other definitions. */
function reachable(paths: unknown, document: Json): ReadonlySet<string> {
  const definitions = partOf(document, 'definitions');
  const found = new Set(referencesIn(paths));
  for (const name of found) for (const next of referencesIn(definitions[name] ?? {})) found.add(next);
  return found;
}

/**
 * Returns the definitions to add from an aggregated server's spec, and a function that rewrites references to them. A
 * definition is renamed if a different definition already has its name. The apimachinery types are never renamed,
 * because they are the same in every server.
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
    parseExactJson(
      stringifyExactJson(value, (key, part) => {
        if (key !== '$ref' || typeof part !== 'string') return part;
        const name = part.slice(reference.length);
        return reference + (names.get(name) ?? name);
      }),
    );
  const added = [...wanted].filter((name) => name in theirs && (!(name in taken) || names.has(name)));
  const definitions = added.map((name) => [names.get(name) ?? name, rewritten(theirs[name])] as const);
  return { definitions: Object.fromEntries(definitions) as Definitions, rewritten };
}

/**
 * Fills in the empty fields that an aggregated server omits from a path item, because the merged document always
 * includes them.
 */
function pathItem(item: Json): OpenApiV2Document['paths'][string] {
  const empty = { tags: [], description: '', operationId: '', produces: [], consumes: [], schemes: [], parameters: [] };
  const methods = Object.entries(item).map(([method, operation]) => [
    method,
    isRecord(operation) ? { ...empty, responses: {}, ...operation } : operation,
  ]);
  return { parameters: [], ...Object.fromEntries(methods) } as OpenApiV2Document['paths'][string];
}
