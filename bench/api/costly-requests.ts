/**
 * Defines the requests that take the API server the most CPU time relative to their size. Each is filled with the
 * shortest possible items that still trigger defaulting, field ownership tracking or validation errors.
 */
import { grownKind } from '#integration/growth/apiserver/custom-kind.js';
import {
  type KnownCase,
  keyed,
  knownCases,
  many,
  objectWith,
  podWith,
} from '#integration/growth/apiserver/known-cases.js';
import { type Kind, type KubeObject, configMaps, networkPolicies, pods, services } from '@flotilla/api';

export interface CostlyRequest extends KnownCase {
  /**
   * The maximum number of items in the request. Set when the request would hit another limit before the body size
   * limit.
   */
  readonly maxSize?: number;
  /**
   * If true, the namespace's LimitRange and ResourceQuota are deleted before the request is sent, because they would
   * reject it. Such requests must be last in the list.
   */
  readonly hasNoLimits?: boolean;
}

/** A typical pod. The time that `JSON.parse` takes for 3 MB of these pods is the baseline for the costly requests. */
export const ordinaryPod = podWith(
  {
    containers: many(2, (id) => ({
      name: `container-${id}`,
      image: 'registry.example.com/team/application:1.2.3',
      ports: [{ name: 'http', containerPort: 8080, protocol: 'TCP' }],
      env: many(5, (name) => ({ name: `VARIABLE_${name}`, value: 'some value' })),
      resources: { requests: { cpu: '100m', memory: '128Mi' }, limits: { memory: '256Mi' } },
      volumeMounts: [{ name: 'data', mountPath: '/var/lib/data' }],
    })),
    volumes: [{ name: 'data', emptyDir: {} }],
  },
  { labels: { app: 'application', tier: 'backend' } },
);

function request(
  name: string,
  kind: Kind,
  objectAt: (size: number) => KubeObject,
  more: Partial<CostlyRequest> = {},
): CostlyRequest {
  return { name, kind, objectAt, subresource: '', operation: 'create', ...more };
}

const empties = (size: number) => many(size, () => ({}));
const containers = (size: number) => podWith({ containers: many(size, (name) => ({ name, image: 'i' })) });
const emptyContainers = (size: number) => podWith({ containers: empties(size) });
const inContainer = (fields: object) => podWith({ containers: [{ name: 'c', image: 'i', ...fields }] });
const variables = (size: number) => inContainer({ env: many(size, (name) => ({ name })) });
const keys = (size: number) => objectWith(configMaps, { data: keyed(size, '', '') });
const custom = (spec: object) => objectWith(grownKind, { spec });
const customItems = (size: number) => custom({ keyed: many(size, (id) => ({ name: `a${id}` })) });
const nested = (size: number, value: number) =>
  custom({
    free: many(900, () => 0).reduce<object>((inner) => ({ a: inner }), { ...keyed(size, '', 0), last: value }),
  });
/**
 * Returns the `storedAt` option of a benchmarked request, which stores an object with `size` items before the request
 * is sent. The size must keep the object, including its managed fields, under the store's limit of 1.5 MB.
 */
const stored = (objectAt: (size: number) => KubeObject, size: number) => ({ storedAt: () => objectAt(size) });

export const costlyRequests: readonly CostlyRequest[] = [
  ...knownCases.filter(({ name }) =>
    /matchLabelKeys that name|different extended resource|ephemeral|LoadBalancer|Update field managers/u.test(name),
  ),
  request('containers that a LimitRange completes', pods, containers),
  request('containers with only a name', pods, (size) => podWith({ containers: many(size, (name) => ({ name })) })),
  request('empty containers', pods, emptyContainers),
  request('empty containers', pods, emptyContainers, { operation: 'merge patch', ...stored(containers, 1) }),
  request('empty containers', pods, emptyContainers, { operation: 'JSON patch', ...stored(containers, 1) }),
  request(
    'empty container statuses',
    pods,
    (size) => Object.assign(podWith({}), { status: { containerStatuses: empties(size) } }),
    {
      operation: 'update',
      subresource: 'status',
      ...stored(containers, 1),
    },
  ),
  request(
    'one container over and over',
    pods,
    (size) => podWith({ containers: many(size, () => ({ name: 'c', env: [{ name: 'a' }] })) }),
    {
      operation: 'strategic merge patch',
      maxSize: 100,
      ...stored(variables, 15_000),
    },
  ),
  request('empty container ports', pods, (size) => inContainer({ ports: empties(size) })),
  request('empty Service ports', services, (size) => objectWith(services, { spec: { ports: empties(size) } })),
  request('empty policy ports', networkPolicies, (size) =>
    objectWith(networkPolicies, { spec: { ingress: [{ ports: empties(size) }] } }),
  ),
  request('one label key over and over', pods, (size) => {
    const term = { topologyKey: 'k', labelSelector: {}, mismatchLabelKeys: many(size, () => 'k') };
    return podWith(
      { affinity: { podAffinity: { requiredDuringSchedulingIgnoredDuringExecution: [term] } } },
      { labels: { k: 'v' } },
    );
  }),
  request('keys of a ConfigMap', configMaps, keys, { operation: 'create from YAML' }),
  request('keys of a ConfigMap', configMaps, keys, { operation: 'apply by the owner', ...stored(keys, 60_000) }),
  request('variables', pods, variables, { operation: 'strategic merge patch', ...stored(variables, 15_000) }),
  request('variables', pods, variables, { operation: 'apply by another manager', ...stored(variables, 15_000) }),
  request('items of a custom list', grownKind, customItems, { maxSize: 100_000 }),
  request('empty items of a custom list', grownKind, (size) => custom({ keyed: empties(size) })),
  request('a deeply nested custom value', grownKind, (size) => nested(size, 1), {
    operation: 'merge patch',
    maxSize: 50_000,
    storedAt: (size) => nested(size, 0),
  }),
  request('valid containers', pods, containers, {
    operation: 'create in protobuf',
    maxSize: 20_000,
    hasNoLimits: true,
  }),
  request('valid containers', pods, containers, { hasNoLimits: true }),
];
