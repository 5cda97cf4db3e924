/**
 * Bodies that are YAML, as JSON. `js-yaml` reads them in one pass, whatever they hold. What it makes of aliases is checked here: a few bytes of
 * them can stand for gigabytes, or for a value within itself.
 */
import { errorMessageOf } from '@flotilla/base';
import { badRequest, jsonMaxDepth } from '@flotilla/api';
import type * as Yaml from 'js-yaml';

/**
 * JSON is YAML, and is left as it is.
 * @param maxLength of the JSON, in characters.
 * @throws ApiError BadRequest for what is no YAML, or says what JSON can't.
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
 * The library's message shows the lines around the fault, and quotes an unknown alias or tag, which may be a password that begins with `*`
 * or `!`. The body may be a Secret, and the message goes into the audit log, so only the position and the kind of fault are kept.
 */
function describeSyntaxError({ reason, mark }: Yaml.YAMLException): string {
  const fault = reason.replace(/ (?:".*"|!<.*>)|: .*/su, '');
  const position = mark as Yaml.Mark | undefined;
  return position ? `line ${position.line + 1}, column ${position.column + 1}: ${fault}` : fault;
}

const tooMuch = 'its aliases stand for too much';

/** The reader joins a list that is used as a key into one text, before `checkWritten` can see it. So lists are counted while they are read. */
function listCounter(maxLength: number): (event: Yaml.EventType, state: Yaml.State) => void {
  // The reader reports some lists twice.
  let left = 2 * maxLength;
  return (event, { result }) => {
    if (event !== 'close' || !Array.isArray(result)) return;
    for (const item of result) left -= typeof item === 'string' ? item.length + 1 : 1;
    if (left < 0) throw new RangeError(tooMuch);
  };
}

const yes = /^(?:[yY]|[yY]es|YES|[oO]n|ON)$/u;
const no = /^(?:[nN]|[nN]o|NO|[oO]ff|OFF)$/u;

/** Kubernetes reads YAML 1.1: `0644` is octal, `yes` and `off` are booleans, and `<<` merges maps. */
function schemaOf({ CORE_SCHEMA, FAILSAFE_SCHEMA, Type }: typeof Yaml): Yaml.Schema {
  const scalar = (name: string, pattern: RegExp, construct: (text: string) => unknown): Yaml.Type =>
    new Type(`tag:yaml.org,2002:${name}`, { kind: 'scalar', resolve: (text: string) => pattern.test(text), construct });
  // The first type that fits counts, so these stand before those of YAML 1.2.
  const implicit = [
    scalar('octal', /^[-+]?0[0-7]+$/u, (text) => Number.parseInt(text, 8)),
    scalar('yes', yes, () => true),
    scalar('no', no, () => false),
    scalar('merge', /^<<$/u, (text) => text),
  ];
  return FAILSAFE_SCHEMA.extend({ implicit }).extend(CORE_SCHEMA as Yaml.SchemaDefinition);
}

/** Counts the least number of characters that the JSON needs, and stops as soon as that exceeds the limit. */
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
