/**
 * Lists the keys of a config schema with their types and defaults. It finds them by parsing small documents: an empty
 * mapping yields the fields with their defaults, and an invalid value yields a message that says which values are allowed.
 */
import { isRecord } from '@flotilla/base';
import { type Path, type Schema, checkDocument, pathText } from '@flotilla/base/schema';

export interface SchemaKey {
  /** The key's full path, such as `store.members[].name`. */
  readonly name: string;
  /** A phrase that describes the key's allowed values. It completes the sentence "must be …". */
  readonly allowed: string;
  readonly isRequired: boolean;
  readonly defaultValue: unknown;
}

/**
 * Parses a document that has only `value`, at `path`. If `value` is undefined, the last key of the path is omitted. Returns the
 * result and the first problem at that path.
 */
function parseAt(schema: Schema<unknown>, path: Path, value: unknown) {
  const document = path.reduceRight((inner, key) => {
    if (typeof key === 'number') return [inner];
    return inner === undefined ? {} : { [key]: inner };
  }, value);
  const { value: whole, problems } = checkDocument(schema, document);
  return {
    result: path.reduce((outer, key) => (outer as Readonly<Record<string, unknown>> | undefined)?.[key], whole),
    problem: problems.find((problem) => pathText(problem.path) === pathText(path))?.message,
  };
}

/** Returns the names of the fields at `path`, or an empty list if the value there is not a mapping with fixed fields. */
function fieldsAt(schema: Schema<unknown>, path: Path): readonly string[] {
  const { result } = parseAt(schema, path, {});
  return isRecord(result) ? Object.keys(result) : [];
}

function allowedAt(schema: Schema<unknown>, path: Path): string {
  const { problem = '' } = parseAt(schema, path, NaN);
  const allowed = /^must be (.+?)(, not NaN)?$/.exec(problem)?.[1];
  if (allowed === undefined)
    throw new Error(`the error for ${pathText(path)} does not say what is allowed: ${problem}`);
  return allowed;
}

/** Returns every key below `parent`, in the order of the schema. A mapping that only groups other keys is not listed itself. */
export function schemaKeys(schema: Schema<unknown>, parent: Path = []): readonly SchemaKey[] {
  return fieldsAt(schema, parent).flatMap((field) => {
    const path = [...parent, field];
    if (fieldsAt(schema, path).length > 0) return schemaKeys(schema, path);
    const { result: defaultValue, problem } = parseAt(schema, path, undefined);
    const allowed = allowedAt(schema, path);
    const isList = allowed.startsWith('a list');
    const entryKeys = isList ? schemaKeys(schema, [...path, 0]) : [];
    const entries = isList && entryKeys.length === 0 ? `, each of which is ${allowedAt(schema, [...path, 0])}` : '';
    const name = pathText(path).replaceAll('[0]', '[]');
    return [{ name, allowed: allowed + entries, isRequired: problem !== undefined, defaultValue }, ...entryKeys];
  });
}
