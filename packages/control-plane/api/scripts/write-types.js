/**
 * Generates the TypeScript types of all API objects: one module per section (group and version), and an index. An
 * optional field may be absent or `undefined`.
 *
 * The index exports every section as a namespace (`autoscalingV2.MetricSpec`). It also exports a type under its plain
 * name if no other section uses that name. If several sections do, the plain name goes to meta/v1, core/v1 or
 * metrics/v1beta1, if one of them has it.
 */
import { isObject, isPresent, isTypeMeta, typeWord } from './read-facts.js';

const scalarTypes = {
  string: 'string',
  bytes: 'string',
  boolean: 'boolean',
  int32: 'number',
  int64: 'number',
  double: 'number',
  quantity: 'string',
  intOrString: 'IntOrString',
  time: 'string',
  microTime: 'string',
  duration: 'string',
  raw: 'unknown',
};

const objectModule = `import type { ListMeta, ObjectMeta } from './meta-v1.d.ts';

export type IntOrString = number | string;
export type StringMap = Readonly<Record<string, string>>;
/** Quantities by resource name, such as \`{ cpu: '500m', memory: '64Mi' }\`. */
export type ResourceList = StringMap;

/** An object's own metadata. Before creation with \`generateName\`, \`name\` is the empty string. */
export interface NamedMeta extends ObjectMeta {
  readonly name: string;
}
export interface KubeObject {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: NamedMeta;
}
export interface KubeList<T extends KubeObject = KubeObject> {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: ListMeta;
  readonly items: readonly T[];
}
`;

/**
 * Returns the base name of a section's module. For example, `core/v1` is in `core-v1.d.ts`, which is imported as
 * `coreV1`.
 */
function fileName(section) {
  return section.replace('/', '-').replaceAll('_', '-');
}
function namespaceName(section) {
  return fileName(section).replace(/-(\w)/g, (_, letter) => letter.toUpperCase());
}

function typeText(word, section) {
  if (word.startsWith('{}')) {
    const values = typeText(word.slice(2), section);
    return values === 'string' ? 'StringMap' : `Readonly<Record<string, ${values}>>`;
  }
  if (/^(\[\]|<>)/.test(word)) return `readonly ${typeText(word.slice(2), section)}[]`;
  if (word in scalarTypes) return scalarTypes[word];
  const [home, name] = word.split('.');
  return home === section ? name : `${namespaceName(home)}.${name}`;
}

function fieldText(facts, section, field) {
  const type = typeText(typeWord(facts, section, field.goType), section);
  const name = /^\w+$/.test(field.name) ? field.name : `'${field.name}'`;
  return isPresent(field) ? `  readonly ${name}: ${type};` : `  readonly ${name}?: ${type} | undefined;`;
}

/**
 * Returns the item type if the struct is a list of API objects, such as PodList. Returns undefined for any other
 * struct.
 */
function itemOf(facts, section, { fields }) {
  const items = fields.find(({ name }) => name === 'items');
  if (!items || !fields.some(isTypeMeta)) return undefined;
  const [home, name] = typeWord(facts, section, items.goType).replace('[]', '').split('.');
  const item = facts.get(home)?.structs.get(name);
  return item && isObject(item) ? typeText(`${home}.${name}`, section) : undefined;
}

function structText(facts, section, [name, struct]) {
  const item = itemOf(facts, section, struct);
  if (item !== undefined) return `export interface ${name} extends KubeList<${item}> {}`;
  const whole = isObject(struct);
  const inline = struct.fields
    .filter((field) => field.name === '' && !(whole && isTypeMeta(field)))
    .map(({ goType }) => typeText(typeWord(facts, section, goType), section));
  const bases = whole ? ['KubeObject', ...inline] : inline;
  const own = struct.fields.filter((field) => !['', '-'].includes(field.name) && !(whole && field.name === 'metadata'));
  const head = bases.length > 0 ? `${name} extends ${bases.join(', ')}` : name;
  return `export interface ${head} {\n${own.map((field) => `${fieldText(facts, section, field)}\n`).join('')}}`;
}

function sectionModule(facts, section) {
  const structs = [...facts.get(section).structs];
  const others = [...facts.keys()].filter((one) => one !== section);
  return [
    `import type { IntOrString, KubeList, KubeObject, StringMap } from './object.d.ts';`,
    ...others.map((one) => `import type * as ${namespaceName(one)} from './${fileName(one)}.d.ts';`),
    ...structs.map((struct) => structText(facts, section, struct)),
    `/** The structs, by name. */\nexport interface Structs {\n${structs.map(([name]) => `  ${name}: ${name};\n`).join('')}}`,
    '',
  ].join('\n');
}

function plainNames(facts) {
  const homes = new Map();
  for (const [section, { structs }] of facts)
    for (const name of structs.keys()) homes.set(name, [...(homes.get(name) ?? []), section]);
  const first = (sections) => sections.length === 1 || ['meta/v1', 'core/v1', 'metrics/v1beta1'].includes(sections[0]);
  return [...homes].filter(([, sections]) => first(sections)).map(([name, [section]]) => [name, section]);
}

function indexModule(facts) {
  const sections = [...facts.keys()];
  const plain = plainNames(facts);
  const namesOf = (section) => plain.filter(([, home]) => home === section).map(([name]) => name);
  return [
    `export type * from './object.d.ts';`,
    ...sections.flatMap((section) => [
      `import type * as ${namespaceName(section)} from './${fileName(section)}.d.ts';`,
      `export type { ${namespaceName(section)} };`,
      `export type { ${namesOf(section).join(', ')} } from './${fileName(section)}.d.ts';`,
    ]),
    `/** All types by section and name. */`,
    `export interface Sections {`,
    ...sections.map((section) => `  '${section}': ${namespaceName(section)}.Structs;`),
    `}`,
    '',
  ].join('\n');
}

/**
 * Returns the name and the source code of each generated type module.
 * @param {import('./read-facts.js').Facts} facts
 */
export function typeModules(facts) {
  return [
    ['object', objectModule],
    ['index', indexModule(facts)],
    ...[...facts.keys()].map((section) => [fileName(section), sectionModule(facts, section)]),
  ];
}
