/**
 * Reads `facts/fields.tsv`, the table of Kubernetes' Go structs and their fields. The file's header documents its
 * format.
 *
 * This module also converts each Go type to a "type word", the notation that the package uses for types. A type word is
 * the name of a scalar (`string`, `time`), or a section and a struct name (`core/v1.Pod`), optionally prefixed with
 * `[]` (a list) or `{}` (a map with string keys). The prefix `<>` denotes a list that protobuf wraps in a separate
 * message.
 */
import { readFileSync } from 'node:fs';

/**
 * The types of the parsed table.
 * @typedef {{ name: string, goType: string, number: number, markers: string[] }} Field A field without a name is
 *   inline: in JSON, its fields appear directly in the parent object.
 * @typedef {{ markers: string[], fields: Field[] }} Struct
 * @typedef {{ structs: Map<string, Struct>, aliases: Map<string, string> }} Section
 * @typedef {Map<string, Section>} Facts The sections, keyed by group and version as in Go's package names, such as
 *   `rbac/v1`.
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
  ['types.NodeName', 'string'],
  ['resource.Quantity', 'quantity'],
  ['intstr.IntOrString', 'intOrString'],
  ['runtime.RawExtension', 'raw'],
]);

/** Types that are structs in Go but are treated as scalars, because they have a custom JSON encoding. */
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

/**
 * The named Go list types that protobuf encodes as a wrapper message. All other lists are encoded as repeated fields.
 */
const messageLists = new Set(['AttestationValue', 'ExtraValue', 'Verbs']);

const imports = new Map([
  ['metav1', ['meta/v1']],
  ['corev1', ['core/v1']],
  ['apiv1', ['core/v1']],
  ['authenticationv1', ['authentication/v1']],
  ['schedulingv1alpha3', ['scheduling/v1alpha3']],
  ['v1', ['core/v1', 'meta/v1']],
]);

/** The OpenAPI name prefixes of the groups whose types are not published as `io.k8s.api.GROUP`. */
const publishedGroups = {
  meta: 'io.k8s.apimachinery.pkg.apis.meta',
  apiextensions: 'io.k8s.apiextensions-apiserver.pkg.apis.apiextensions',
  apiregistration: 'io.k8s.kube-aggregator.pkg.apis.apiregistration',
  metrics: 'io.k8s.metrics.pkg.apis.metrics',
  custom_metrics: 'io.k8s.metrics.pkg.apis.custom_metrics',
  external_metrics: 'io.k8s.metrics.pkg.apis.external_metrics',
};

/** Returns the name of a struct in OpenAPI documents, such as `io.k8s.api.core.v1.Pod`. */
export function publishedName(section, name) {
  const [group, version] = section.split('/');
  return `${publishedGroups[group] ?? `io.k8s.api.${group}`}.${version}.${name}`;
}

/**
 * Parses the table of structs and fields at `url`.
 * @returns {Facts}
 */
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

/** Converts a Go type that is used in `section` to this package's type notation, such as `[]core/v1.Container`. */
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
  throw new Error(`unknown type ${type} in ${section}`);
}

function aliasWord(facts, home, name) {
  const word = typeWord(facts, home, facts.get(home).aliases.get(name));
  return messageLists.has(name) ? word.replace('[]', '<>') : word;
}

/**
 * Returns true if the struct is a top-level API object, which has both TypeMeta and ObjectMeta. A template, such as
 * PodTemplateSpec, has no TypeMeta.
 */
export function isObject({ fields }) {
  return (
    fields.some(isTypeMeta) && fields.some(({ name, goType }) => name === 'metadata' && goType.endsWith('ObjectMeta'))
  );
}

export function isTypeMeta({ name, goType }) {
  return name === '' && goType.endsWith('TypeMeta');
}

/**
 * Returns true if Kubernetes' OpenAPI documents list the field as required. A `+required` or `+optional` marker
 * decides. A field with neither marker is required unless it is `omitempty`.
 */
export function isRequired({ markers }) {
  if (markers.includes('+required')) return true;
  return !markers.includes('+optional') && !markers.includes('omitempty');
}

/**
 * Returns true if a decoded object always has the field, at least as a zero value, even if the user omits it. Go always
 * serializes a non-pointer field that is not `omitempty`, and it ignores `omitempty` on a field of struct type.
 */
export function isFilled(facts, section, { goType, markers }) {
  if (goType.startsWith('*')) return false;
  const word = typeWord(facts, section, goType);
  return !markers.includes('omitempty') || /^\w+[/]\w+[.]|^quantity$|^intOrString$/.test(word);
}

/**
 * Struct fields that the TypeScript types declare as required although they are `omitempty`. Code that builds an object
 * must set these fields, so that code that reads an object need not check for undefined.
 */
const givenStructs = new Set(['metadata', 'spec', 'strategy', 'template', 'updateStrategy']);

/** Returns true if the field is declared as required in the generated TypeScript type. */
export function isPresent(field) {
  const { name, goType, markers } = field;
  if (isRequired(field)) return true;
  return !goType.startsWith('*') && (!markers.includes('omitempty') || givenStructs.has(name));
}
