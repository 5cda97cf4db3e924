/** Converts YAML request bodies to JSON. */
import { stringifyExactJson } from '@flotilla/base';
import { badRequest, jsonMaxDepth } from '@flotilla/api';
import type { YamlPosition } from '@flotilla/base/parse-yaml';

/**
 * Converts YAML text to JSON text. Text that is already JSON is returned unchanged.
 * @param maxLength the maximum length of the JSON, in characters.
 * @throws ApiError BadRequest if the text is not valid YAML, or cannot be represented as JSON within the limit.
 */
export async function jsonOfYaml(text: string, maxLength: number): Promise<string> {
  if (text.trim() === '' || isJsonObject(text)) return text;
  const { parseYaml } = await import('@flotilla/base/parse-yaml');
  return stringifyExactJson(parseYaml(text, { fail, maxLength, maxDepth: jsonMaxDepth }).value);
}

/** The start of a text does not decide this, because YAML's flow style also allows trailing commas and comments. */
function isJsonObject(text: string): boolean {
  if (!/^\s*\{\s*["}]/u.test(text)) return false;
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/**
 * The message leaves out the name of an unknown alias or tag, which could be a password that begins with `*` or `!`. The
 * body may be a Secret, and the message goes into the audit log.
 */
function fail(reason: string, { line, column }: YamlPosition, code?: 'REPEATED_KEY'): Error {
  if (code === 'REPEATED_KEY') return badRequest(`error decoding YAML: line ${line}: ${reason}`);
  const fault = reason.replace(/ (?:".*"|!<.*>)|: .*/su, '');
  return badRequest(`error decoding YAML: line ${line}, column ${column}: ${fault}`);
}
