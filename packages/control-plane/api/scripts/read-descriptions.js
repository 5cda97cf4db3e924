/**
 * Reads Kubernetes' descriptions of its API types and their fields. They are taken from the doc comments in the type
 * declarations of the official JavaScript client, which is generated from Kubernetes' OpenAPI document.
 */
import { existsSync, readFileSync } from 'node:fs';

const comment = String.raw`/\*\*\n((?:\s*\* .*\n)+)\s*\*/\n`;
const classPattern = new RegExp(String.raw`${comment}export declare class (\w+)`);
const fieldPattern = new RegExp(String.raw`${comment}\s*'([^']+)'\??: `, 'g');

/** The API versions to fall back to for a struct that was not yet stable when the JavaScript client was generated. */
const earlierVersions = ['V1beta1', 'V1alpha1'];

/**
 * Returns the descriptions of one struct and its fields.
 * @typedef {{ text: string, fields: Record<string, string> }} Description
 * @param {URL} models The directory with the JavaScript client's type declarations.
 * @returns {Description | undefined} Undefined if the client has no such struct.
 */
export function readDescription(models, section, name) {
  const [group, version] = section.split('/');
  const names = [capital(group) + capital(version), capital(version), ...earlierVersions].map((one) => one + name);
  const file = names.map((one) => new URL(`${one}.d.ts`, models)).find((one) => existsSync(one));
  if (!file) return undefined;
  const text = readFileSync(file, 'utf8');
  // The client prefixes a field name with `_` if the name is a reserved word in JavaScript, so that prefix is removed.
  const fields = [...text.matchAll(fieldPattern)].map(([, lines, field]) => [
    field.replace(/^_/, ''),
    plainText(lines),
  ]);
  return { text: plainText(classPattern.exec(text)?.[1] ?? ''), fields: Object.fromEntries(fields) };
}

function capital(word) {
  return word.charAt(0).toUpperCase() + word.slice(1);
}

/**
 * Returns the text of a doc comment, without the leading asterisks and the backslash escapes that the client's
 * generator adds.
 */
function plainText(lines) {
  const text = lines.replaceAll(/^\s*\* /gm, '').trim();
  return text.replaceAll(/\\(['"\\])/g, '$1');
}
