/** Regression cases: requests whose cost in the API server once grew faster than their size. CI runs all of them. */
import { type Kind, type KubeObject, configMaps, customResourceDefinitions, pods, services } from '@flotilla/api';
import { growObject } from '../grow-object.ts';
import { grownKind } from './custom-kind.ts';
import type { Operation, Subject } from './operations.ts';

export interface KnownCase extends Subject {
  readonly operation: Operation;
}

export function many<T>(count: number, make: (id: string, index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => make(index.toString(36), index));
}

export function keyed<T>(count: number, prefix: string, value: T): Record<string, T> {
  return Object.fromEntries(many(count, (id) => [prefix + id, value]));
}

/** Returns a small valid object of `kind`, with `fields` and `metadata` merged into it. */
export function objectWith(kind: Kind, fields: object, metadata: object = {}): KubeObject {
  const base = growObject({ kind, name: '', parts: [], items: 'valid' }, 0);
  return { ...base, ...fields, metadata: { ...base.metadata, ...metadata } };
}

const container = { name: 'c', image: 'i' };

export function podWith(spec: object, metadata: object = {}): KubeObject {
  return objectWith(pods, { spec: { containers: [container], ...spec } }, metadata);
}

function known(name: string, kind: Kind, objectAt: Subject['objectAt'], more: Partial<KnownCase> = {}): KnownCase {
  return { name, kind, objectAt, subresource: '', operation: 'create', ...more };
}

const long = (size: number): string => 'n'.repeat(16 * size);
const claims = (size: number) => many(size, (id) => ({ name: `c${id}` }));
const podClaims = (size: number) => claims(size).map((claim) => ({ ...claim, resourceClaimName: 'c' }));
const claimingPod = (size: number): KubeObject =>
  podWith({ resourceClaims: podClaims(size), containers: [{ ...container, resources: { claims: claims(size) } }] });
const managers = (size: number, operation: string) =>
  many(size, (id) => ({
    manager: id,
    operation,
    apiVersion: 'v1',
    fieldsType: 'FieldsV1',
    fieldsV1: { 'f:data': { [`f:k${id}`]: {} } },
  }));
const managedMap = (size: number, operation: string, value = ''): KubeObject =>
  objectWith(configMaps, { data: keyed(size, 'k', value) }, { managedFields: managers(size, operation) });
const definitionWith = (properties: object): KubeObject => {
  const base = objectWith(customResourceDefinitions, {});
  const schema = { openAPIV3Schema: { type: 'object', properties } };
  const versions = [{ name: 'v1', served: true, storage: true, schema }];
  return Object.assign(base, { spec: { ...(Reflect.get(base, 'spec') as object), versions } });
};

export const knownCases: readonly KnownCase[] = [
  known('matchLabelKeys that name all labels of a pod', pods, (size) => {
    const labels = keyed(size, 'k', '');
    const term = { topologyKey: 'k', labelSelector: {}, matchLabelKeys: Object.keys(labels) };
    return podWith(
      { affinity: { podAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [term] } } },
      { labels },
    );
  }),
  known('matchLabelKeys that repeat a label with a long value', pods, (size) => {
    const term = { topologyKey: 'k', labelSelector: {}, mismatchLabelKeys: many(size, () => 'k') };
    const affinity = { podAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [term] } };
    return podWith({ affinity }, { labels: { k: long(size) } });
  }),
  known('containers that each request a different extended resource', pods, (size) => {
    const asking = (prefix: string) =>
      many(size / 2, (id) => ({
        name: prefix + id,
        image: 'i',
        resources: { limits: { [`a.b/${prefix}${id}`]: '1' } },
      }));
    return podWith({
      containers: asking('c'),
      initContainers: asking('i').map((one) => ({ ...one, restartPolicy: 'Always' })),
    });
  }),
  known('a container that uses all resource claims of its pod', pods, claimingPod),
  known('containers beside claims', pods, (size) =>
    podWith({ resourceClaims: podClaims(size), containers: many(size, (id) => ({ name: id, image: 'i' })) }),
  ),
  known('references to unknown resource claims in a pod with many claims', pods, (size) =>
    podWith({
      resourceClaims: podClaims(size),
      containers: [{ ...container, resources: { claims: many(size, (id) => ({ name: `x${id}` })) } }],
    }),
  ),
  known(
    'a status that reports the health of all resource claims of a container',
    pods,
    (size) => {
      const allocatedResourcesStatus = claims(size).map(({ name }) => ({ name: `claim:${name}` }));
      return Object.assign(claimingPod(size), {
        status: { containerStatuses: [{ name: 'c', allocatedResourcesStatus }] },
      });
    },
    { subresource: 'status', operation: 'merge patch', storedAt: claimingPod },
  ),
  known('ephemeral volumes of a pod with a long name', pods, (size) =>
    podWith({ volumes: many(size, (id) => ({ name: id, ephemeral: {} })) }, { name: long(size) }),
  ),
  known('projected files that conflict in a Secret with a long name', pods, (size) => {
    const secret = { name: long(size), items: many(size, () => ({ key: 'k', path: 'p' })) };
    return podWith({ volumes: [{ name: 'v', projected: { sources: [{ secret }] } }] });
  }),
  known(
    'unknown fields in a container with a long name',
    pods,
    (size) => podWith({ containers: [{ name: long(size), ...keyed(size, 'k', 0) }] }),
    { operation: 'apply by the owner' },
  ),
  known('ports of a LoadBalancer', services, (size) => {
    const ports = many(size, (id, index) => ({ name: `p${id}`, port: (index % 65_535) + 1 }));
    return objectWith(services, { spec: { type: 'LoadBalancer', allocateLoadBalancerNodePorts: false, ports } });
  }),
  known('many Update field managers that each own one key', configMaps, (size) => managedMap(size, 'Update')),
  known(
    'many Apply field managers that each own one key that changes',
    configMaps,
    (size) => managedMap(size, 'Apply', 'new'),
    {
      operation: 'update',
    },
  ),
  known(
    'finalizers of a custom resource',
    grownKind,
    (size) => objectWith(grownKind, {}, { finalizers: many(size, (id) => `a/${id}`) }),
    {
      operation: 'merge patch',
    },
  ),
  known('many x-kubernetes-list-map-keys in a CustomResourceDefinition', customResourceDefinitions, (size) => {
    const properties = keyed(size, 'k', { type: 'string' });
    const keys = Object.keys(properties);
    const items = { type: 'object', required: keys, properties };
    return definitionWith({
      list: { type: 'array', 'x-kubernetes-list-type': 'map', 'x-kubernetes-list-map-keys': keys, items },
    });
  }),
  known('many required fields in a CRD schema that has a validation rule', customResourceDefinitions, (size) => {
    const properties = keyed(size, 'k', { type: 'string' });
    const rules = [{ rule: 'has(self.k0)' }];
    return definitionWith({
      spec: { type: 'object', required: Object.keys(properties), properties, 'x-kubernetes-validations': rules },
    });
  }),
  known('a CRD default that lists all values of an enum', customResourceDefinitions, (size) => {
    const values = many(size, (id) => id);
    return definitionWith({ list: { type: 'array', default: values, items: { type: 'string', enum: values } } });
  }),
  known('a CRD default with many objects that each have many fields', customResourceDefinitions, (size) => {
    const items = { type: 'object', properties: keyed(size, 'k', { type: 'string' }) };
    return definitionWith({ list: { type: 'array', default: many(size, () => ({})), items } });
  }),
];
