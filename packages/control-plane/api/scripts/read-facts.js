/**
 * Reads `facts/fields.tsv`, whose head tells its form, and says what each Go type in it is to us. A type's word is a scalar's name
 * (`string`, `time`), a section and a name (`core/v1.Pod`), or one of these with `[]` (a list) or `{}` (a map by string) in front. `<>` is a
 * list, too, which protobuf puts into a message of its own.
 */
import { readFileSync } from 'node:fs';

/**
 * @typedef {{ name: string, goType: string, number: number, markers: string[] }} Field A field without a name is inline: its
 *   own fields stand in the parent's JSON.
 * @typedef {{ markers: string[], fields: Field[] }} Struct
 * @typedef {{ structs: Map<string, Struct>, aliases: Map<string, string> }} Section
 * @typedef {Map<string, Section>} Facts By group and version as Go's packages name them, such as `rbac/v1`.
 */

const scalars = new Map([
  ['string', 'string'],
  ['bool', 'boolean'],
  ['int32', 'int32'],
  ['int64', 'int64'],
  ['float64', 'double'],
  ['[]byte', 'bytes'],
  ['any', 'raw'],
  ['types.UID', 'string'],
  ['resource.Quantity', 'quantity'],
  ['intstr.IntOrString', 'intOrString'],
  ['runtime.RawExtension', 'raw'],
]);

/** Structs to Go, but not in JSON. */
const scalarStructs = new Map([
  ['meta/v1.Time', 'time'],
  ['meta/v1.MicroTime', 'microTime'],
  ['meta/v1.Duration', 'duration'],
  ['meta/v1.FieldsV1', 'raw'],
  ['apiextensions/v1.JSON', 'raw'],
  ['apiextensions/v1.JSONSchemaPropsOrArray', 'raw'],
  ['apiextensions/v1.JSONSchemaPropsOrBool', 'raw'],
  ['apiextensions/v1.JSONSchemaPropsOrStringArray', 'raw'],
]);

/** Lists with a name that are messages in protobuf; the other ones are repeated fields. */
const messageLists = new Set(['ExtraValue', 'Verbs']);

const imports = new Map([
  ['metav1', ['meta/v1']],
  ['corev1', ['core/v1']],
  ['apiv1', ['core/v1']],
  ['authenticationv1', ['authentication/v1']],
  ['v1', ['core/v1', 'meta/v1']],
]);

/** Groups that publish their types under another name than `io.k8s.api.GROUP`. */
const publishedGroups = {
  meta: 'io.k8s.apimachinery.pkg.apis.meta',
  apiextensions: 'io.k8s.apiextensions-apiserver.pkg.apis.apiextensions',
  apiregistration: 'io.k8s.kube-aggregator.pkg.apis.apiregistration',
  metrics: 'io.k8s.metrics.pkg.apis.metrics',
  custom_metrics: 'io.k8s.metrics.pkg.apis.custom_metrics',
  external_metrics: 'io.k8s.metrics.pkg.apis.external_metrics',
};

/** In OpenAPI documents, such as `io.k8s.api.core.v1.Pod`. */
export function publishedName(section, name) {
  const [group, version] = section.split('/');
  return `${publishedGroups[group] ?? `io.k8s.api.${group}`}.${version}.${name}`;
}

/** @returns {Facts} */
export function readFacts(url) {
  const facts = new Map();
  let section;
  let struct;
  for (const line of readFileSync(url, 'utf8').split('\n')) {
    const [name, ...rest] = line.trim().split('\t');
    if (/^# [\w]+\/v\w+$/.test(line)) {
      section = { structs: new Map(), aliases: new Map() };
      facts.set(line.slice(2), section);
    } else if (line === '' || line.startsWith('#')) continue;
    else if (line.startsWith('  ')) struct.fields.push(fieldOf(name, rest));
    else if (name.includes(' = ')) section.aliases.set(...name.split(' = '));
    else {
      struct = { markers: words(rest[0]), fields: [] };
      section.structs.set(name, struct);
    }
  }
  for (const type of scalarStructs.keys()) {
    const [home, name] = type.split('.');
    facts.get(home).structs.delete(name);
  }
  return facts;
}

function words(text = '') {
  return text.split(' ').filter((word) => word !== '');
}

function fieldOf(name, [goType, number, markers]) {
  return { name: name === '(inline)' ? '' : name, goType, number: Number(number) || 0, markers: words(markers) };
}

/** The word of a Go type that stands in `section`. */
export function typeWord(facts, section, goType) {
  const type = goType.replace(/^\*/, '');
  const scalar = scalars.get(type);
  if (scalar !== undefined) return scalar;
  if (type.startsWith('[]')) return `[]${typeWord(facts, section, type.slice(2))}`;
  const map = /^map\[[\w.]+\](.+)$/.exec(type);
  if (map) return `{}${typeWord(facts, section, map[1])}`;
  return declaredWord(facts, section, type);
}

function declaredWord(facts, section, type) {
  const [prefix, name] = type.includes('.') ? type.split('.') : [undefined, type];
  for (const home of prefix === undefined ? [section] : (imports.get(prefix) ?? [])) {
    const { structs, aliases } = facts.get(home);
    const word = scalarStructs.get(`${home}.${name}`);
    if (word !== undefined) return word;
    if (structs.has(name)) return `${home}.${name}`;
    if (aliases.has(name)) return aliasWord(facts, home, name);
  }
  throw new Error(`no type ${type} is known in ${section}`);
}

function aliasWord(facts, home, name) {
  const word = typeWord(facts, home, facts.get(home).aliases.get(name));
  return messageLists.has(name) ? word.replace('[]', '<>') : word;
}

/** Whether the struct is a whole object: it has a type and metadata of its own, which a template has not. */
export function isObject({ fields }) {
  return (
    fields.some(isTypeMeta) && fields.some(({ name, goType }) => name === 'metadata' && goType.endsWith('ObjectMeta'))
  );
}

export function isTypeMeta({ name, goType }) {
  return name === '' && goType.endsWith('TypeMeta');
}

/** As Kubernetes' OpenAPI documents have it: a marker decides, and where there is none, whether Go leaves out the zero value. */
export function isRequired({ markers }) {
  if (markers.includes('+required')) return true;
  return !markers.includes('+optional') && !markers.includes('omitempty');
}

/**
 * Whether a decoded object has the field, if only as a zero value, though nobody has to give it: Go always writes what is no pointer and not
 * `omitempty`, which means nothing for a struct.
 */
export function isFilled(facts, section, { goType, markers }) {
  if (goType.startsWith('*')) return false;
  const word = typeWord(facts, section, goType);
  return !markers.includes('omitempty') || /^\w+[/]\w+[.]|^quantity$|^intOrString$/.test(word);
}

/** Filled structs that those who make an object in TypeScript have to give, so that those who read it need not ask. */
const givenStructs = new Set(['metadata', 'spec', 'strategy', 'template', 'updateStrategy']);

/** Whether the TypeScript type has the field in every object. */
export function isPresent(field) {
  const { name, goType, markers } = field;
  if (isRequired(field)) return true;
  return !goType.startsWith('*') && (!markers.includes('omitempty') || givenStructs.has(name));
}
