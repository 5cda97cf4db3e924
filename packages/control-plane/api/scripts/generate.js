/**
 * Generates `gen/` from the tables in `facts/`. The output contains the field definitions in the format that the
 * package loads, the OpenAPI descriptions, and the TypeScript types of all API objects.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { readFacts } from './read-facts.js';
import { descriptionsModule } from './write-descriptions.js';
import { fieldsModule } from './write-fields.js';
import { typeModules } from './write-types.js';

const root = new URL('../', import.meta.url);
const facts = readFacts(new URL('facts/fields.tsv', root));
const descriptions = {
  models: new URL('../../../node_modules/@kubernetes/client-node/dist/gen/models/', root),
  own: new URL('facts/descriptions.tsv', root),
};

const modules = {
  'fields.js': fieldsModule(facts),
  'fields.d.ts': `export declare const fields: Readonly<Record<string, Readonly<Record<string, string>>>>;
export declare const publishedNames: Readonly<Record<string, string>>;
`,
  'descriptions.js': descriptionsModule(facts, descriptions),
  'descriptions.d.ts': 'export declare const packed: string;\n',
  ...Object.fromEntries(typeModules(facts).map(([name, text]) => [`types/${name}.d.ts`, text])),
};

mkdirSync(new URL('gen/types/', root), { recursive: true });
for (const [name, text] of Object.entries(modules)) writeFileSync(new URL(`gen/${name}`, root), text);
