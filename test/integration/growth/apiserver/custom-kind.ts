/**
 * A CustomResourceDefinition for the growth tests. Its schema has every type of list and map, as well as defaults,
 * patterns, an embedded object and CEL rules.
 */
import { type Kind, customKinds, customResourceDefinitions, decodeObject, definitionSource } from '@flotilla/api';

const text = { type: 'string', maxLength: 64, pattern: '^[a-z]' };
const rules = (...expressions: readonly string[]) => ({
  'x-kubernetes-validations': expressions.map((rule) => ({ rule })),
});
const bounded = { type: 'array', maxItems: 100_000 };
const set = { ...bounded, 'x-kubernetes-list-type': 'set', items: text };
const keyed = (properties: object, more: object = {}) => ({
  ...bounded,
  'x-kubernetes-list-type': 'map',
  'x-kubernetes-list-map-keys': ['name'],
  items: { type: 'object', required: ['name'], properties: { name: text, ...properties }, ...more },
});
const texts = { type: 'object', maxProperties: 100_000, additionalProperties: text };

const spec = {
  type: 'object',
  properties: {
    atomic: { ...bounded, items: text },
    set,
    keyed: keyed({ weight: { type: 'integer', minimum: 0, default: 1 }, set, texts }),
    texts,
    structs: { type: 'object', additionalProperties: { type: 'object', properties: { set } } },
    judgedItems: keyed({}, rules("self.name != ''", 'self.name == oldSelf.name')),
    judgedSet: { ...set, ...rules("self.all(item, item != '')", 'self == oldSelf || size(self) > 0') },
    judgedKeyed: { ...keyed({}), maxItems: 20_000, ...rules('self == oldSelf || size(self + oldSelf) > 0') },
    judgedTexts: { ...texts, ...rules("self.all(key, self[key] != '')") },
    embedded: { type: 'object', 'x-kubernetes-embedded-resource': true, 'x-kubernetes-preserve-unknown-fields': true },
    free: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true },
  },
};
const status = { type: 'object', properties: { keyed: keyed({}) } };
const openAPIV3Schema = { type: 'object', properties: { spec, status } };

export const definition = decodeObject(customResourceDefinitions, {
  metadata: { name: 'customs.growth.example' },
  spec: {
    group: 'growth.example',
    scope: 'Namespaced',
    names: { plural: 'customs', kind: 'Custom' },
    versions: [{ name: 'v1', served: true, storage: true, subresources: { status: {} }, schema: { openAPIV3Schema } }],
  },
}).object;

const accepted = {
  ...definition,
  status: { conditions: [], storedVersions: [], acceptedNames: definition.spec.names },
};

export const [grownKind] = customKinds(definitionSource(accepted, () => accepted)) as [Kind];
