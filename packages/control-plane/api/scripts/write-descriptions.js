/**
 * Generates the module with the descriptions of API types and their fields, keyed by OpenAPI name. The package loads
 * the module only when an OpenAPI document is requested. The descriptions are compressed, because they are the largest
 * part of the generated data.
 */
import { readFileSync } from 'node:fs';
import { brotliCompressSync } from 'node:zlib';
import { readDescription } from './read-descriptions.js';
import { publishedName } from './read-facts.js';

const notice = `/*!
 * Descriptions of Kubernetes' API objects. Copyright The Kubernetes Authors.
 * Licensed under the Apache License, Version 2.0: http://www.apache.org/licenses/LICENSE-2.0
 */`;

/**
 * Reads Flotilla's own descriptions for the types and fields that Kubernetes' JavaScript client does not have yet. Each
 * line has a section, a struct, a field (`-` for the struct itself) and the text.
 */
function ownWords(url) {
  const lines = readFileSync(url, 'utf8').split('\n');
  return lines.filter((line) => line !== '' && !line.startsWith('#')).map((line) => line.split('\t'));
}

/**
 * Returns the source code of `gen/descriptions.js`.
 * @param {import('./read-facts.js').Facts} facts
 * @param {{ models: URL, own: URL }} sources The type declarations of Kubernetes' JavaScript client, and the file with
 *   Flotilla's own descriptions.
 */
export function descriptionsModule(facts, { models, own }) {
  const descriptions = {};
  for (const [section, { structs }] of facts)
    for (const name of structs.keys()) {
      const found = readDescription(models, section, name);
      descriptions[publishedName(section, name)] = found ?? { text: '', fields: {} };
    }
  for (const [section, name, field, text] of ownWords(own)) {
    const description = descriptions[publishedName(section, name)];
    if (field === '-') description.text = text;
    else description.fields[field] = text;
  }
  const packed = brotliCompressSync(JSON.stringify(descriptions)).toString('base64');
  return `${notice}\nexport const packed = '${packed}';\n`;
}
