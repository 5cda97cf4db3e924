/**
 * Writes the descriptions of models and fields, which the package loads when OpenAPI is asked for: by published name, packed, since it is
 * the largest part of all that we know about the objects.
 */
import { readFileSync } from 'node:fs';
import { brotliCompressSync } from 'node:zlib';
import { readDescription } from './read-descriptions.js';
import { publishedName } from './read-facts.js';

const notice = `/*!
 * Descriptions of Kubernetes' API objects. Copyright The Kubernetes Authors.
 * Licensed under the Apache License, Version 2.0: http://www.apache.org/licenses/LICENSE-2.0
 */`;

/** Our own words for what the client does not have yet: lines of section, struct, field (`-` for the struct itself) and text. */
function ownWords(url) {
  const lines = readFileSync(url, 'utf8').split('\n');
  return lines.filter((line) => line !== '' && !line.startsWith('#')).map((line) => line.split('\t'));
}

/**
 * @param {import('./read-facts.js').Facts} facts
 * @param {{ models: URL, own: URL }} sources The declarations of Kubernetes' JavaScript client, and our own words.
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
