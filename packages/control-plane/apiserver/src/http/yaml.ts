/**
 * Converts YAML request bodies to JSON. `js-yaml` parses any input in a single pass. This file limits the expansion of
 * aliases, because a few bytes of aliases can expand to gigabytes or to a circular value.
 */
import { errorMessageOf } from '@flotilla/base';
import { badRequest, jsonMaxDepth } from '@flotilla/api';
import type * as Yaml from 'js-yaml';

/**
 * Converts YAML text to JSON text. Text that is already JSON is returned unchanged.
 * @param maxLength the maximum length of the JSON, in characters.
 * @throws ApiError BadRequest if the text is not valid YAML, or cannot be represented as JSON within the limit.
 */
export async function jsonOfYaml(text: string, maxLength: number): Promise<string> {
  if (/^\s*(?:\{\s*["}]|$)/u.test(text)) return text;
  const library = await import('js-yaml');
  try {
    const value = library.load(text, { schema: schemaOf(library), listener: listCounter(maxLength) });
    checkWritten(value, { left: maxLength }, jsonMaxDepth);
    return JSON.stringify(value) ?? 'null';
  } catch (error) {
    const problem = error instanceof library.YAMLException ? describeSyntaxError(error) : errorMessageOf(error);
    throw badRequest(`error decoding YAML: ${problem}`);
  }
}

/**
 * Describes a YAML syntax error by its position and type, and names a duplicate key. The library's own message quotes
 * the surrounding lines and any unknown alias or tag, which could be a password that begins with `*` or `!`. That must
 * not leak, because the body may be a Secret and the message goes into the audit log.
 */
function describeSyntaxError({ reason, mark }: Yaml.YAMLException): string {
  const fault = reason.replace(/ (?:".*"|!<.*>)|: .*/su, '');
  const position = mark as Yaml.Mark | undefined;
  if (reason === 'duplicated mapping key') {
    const [, key] = /^["']?([\w./-]+)["']? *:/u.exec(mark.buffer.slice(mark.position)) ?? [];
    if (key !== undefined) return `line ${mark.line + 1}: key "${key}" already set in map`;
  }
  return position ? `line ${position.line + 1}, column ${position.column + 1}: ${fault}` : fault;
}

const tooMuch = 'the document is too large after its aliases are expanded';

/**
 * Returns a parser listener that limits the total size of lists during parsing. If a list is used as a map key, the
 * parser joins its items into one string. That happens before `checkWritten` can check the size of the result.
 */
function listCounter(maxLength: number): (event: Yaml.EventType, state: Yaml.State) => void {
  // The limit on the total size of lists is doubled because the YAML parser passes some lists to this listener twice.
  let left = 2 * maxLength;
  return (event, { result }) => {
    if (event !== 'close' || !Array.isArray(result)) return;
    for (const item of result) left -= typeof item === 'string' ? item.length + 1 : 1;
    if (left < 0) throw new RangeError(tooMuch);
  };
}

const yes = /^(?:[yY]|[yY]es|YES|[oO]n|ON)$/u;
const no = /^(?:[nN]|[nN]o|NO|[oO]ff|OFF)$/u;

/**
 * Returns a schema with the YAML 1.1 rules that Kubernetes uses: `0644` is octal, `yes` and `off` are booleans, and
 * `<<` merges maps.
 */
function schemaOf({ CORE_SCHEMA, FAILSAFE_SCHEMA, Type }: typeof Yaml): Yaml.Schema {
  const scalar = (name: string, pattern: RegExp, construct: (text: string) => unknown): Yaml.Type =>
    new Type(`tag:yaml.org,2002:${name}`, { kind: 'scalar', resolve: (text: string) => pattern.test(text), construct });
  // The first matching type wins, so these types must come before the YAML 1.2 types.
  const implicit = [
    scalar('octal', /^[-+]?0[0-7]+$/u, (text) => Number.parseInt(text, 8)),
    scalar('yes', yes, () => true),
    scalar('no', no, () => false),
    scalar('merge', /^<<$/u, (text) => text),
  ];
  return FAILSAFE_SCHEMA.extend({ implicit }).extend(CORE_SCHEMA as Yaml.SchemaDefinition);
}

/**
 * Checks that a value can be serialized as JSON within the size and depth limits. It counts a lower bound of the JSON's
 * length, and throws as soon as that exceeds the budget.
 */
function checkWritten(value: unknown, budget: { left: number }, depth: number): void {
  budget.left -= typeof value === 'string' ? value.length : 1;
  if (budget.left < 0) throw new RangeError(tooMuch);
  if (depth === 0) throw new RangeError('exceeded max depth');
  if (typeof value === 'number' && !Number.isFinite(value)) throw new RangeError(`${value} is not a JSON value`);
  if (typeof value !== 'object' || value === null) return;
  for (const [key, inner] of Object.entries(value)) {
    budget.left -= key.length;
    checkWritten(inner, budget, depth - 1);
  }
}
