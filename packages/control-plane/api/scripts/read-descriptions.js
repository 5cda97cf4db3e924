/**
 * Reads what Kubernetes says of its models and their fields: comments in the declarations of its JavaScript client, which is generated
 * from its OpenAPI document.
 */
import { existsSync, readFileSync } from 'node:fs';

const comment = String.raw`/\*\*\n((?:\s*\* .*\n)+)\s*\*/\n`;
const classPattern = new RegExp(String.raw`${comment}export declare class (\w+)`);
const fieldPattern = new RegExp(String.raw`${comment}\s*'([^']+)'\??: `, 'g');

/** The versions to try for a struct that was not yet stable when the client was made. */
const earlierVersions = ['V1beta1', 'V1alpha1'];

/**
 * @typedef {{ text: string, fields: Record<string, string> }} Description
 * @param {URL} models The folder of the client's declarations.
 * @returns {Description | undefined} Undefined for a struct that the client does not have.
 */
export function readDescription(models, section, name) {
  const [group, version] = section.split('/');
  const names = [capital(group) + capital(version), capital(version), ...earlierVersions].map((one) => one + name);
  const file = names.map((one) => new URL(`${one}.d.ts`, models)).find((one) => existsSync(one));
  if (!file) return undefined;
  const text = readFileSync(file, 'utf8');
  // A field that is a word of JavaScript has a `_` in front.
  const fields = [...text.matchAll(fieldPattern)].map(([, lines, field]) => [
    field.replace(/^_/, ''),
    plainText(lines),
  ]);
  return { text: plainText(classPattern.exec(text)?.[1] ?? ''), fields: Object.fromEntries(fields) };
}

function capital(word) {
  return word.charAt(0).toUpperCase() + word.slice(1);
}

/** Without the comment's stars, and the escapes that the generator leaves. */
function plainText(lines) {
  const text = lines.replaceAll(/^\s*\* /gm, '').trim();
  return text.replaceAll(/\\(['"\\])/g, '$1');
}
