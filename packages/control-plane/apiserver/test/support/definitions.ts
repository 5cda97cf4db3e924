/** Test helpers that build CustomResourceDefinitions in the group `example.com` and wait for their conditions. */
import type { Json, RestClient } from './cluster.ts';

export const definitions = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions';

export const schema = {
  type: 'object',
  required: ['spec'],
  properties: {
    spec: {
      type: 'object',
      required: ['size'],
      properties: {
        size: { type: 'integer', minimum: 1, maximum: 100 },
        color: { type: 'string', enum: ['red', 'green'], default: 'red' },
        replicas: { type: 'integer', default: 1 },
        ports: {
          type: 'array',
          'x-kubernetes-list-type': 'map',
          'x-kubernetes-list-map-keys': ['port'],
          items: {
            type: 'object',
            required: ['port'],
            properties: { port: { type: 'integer' }, note: { type: 'string' } },
          },
        },
      },
    },
    status: { type: 'object', properties: { replicas: { type: 'integer' }, phase: { type: 'string' } } },
  },
};

export function definition(plural: string, change: object = {}): object {
  const kind = plural.charAt(0).toUpperCase() + plural.slice(1, -1);
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: `${plural}.example.com` },
    spec: {
      group: 'example.com',
      scope: 'Namespaced',
      names: { plural, kind, shortNames: [plural.slice(0, 3)], categories: ['all'] },
      versions: [
        {
          name: 'v1',
          served: true,
          storage: true,
          schema: { openAPIV3Schema: schema },
          subresources: {
            status: {},
            scale: { specReplicasPath: '.spec.replicas', statusReplicasPath: '.status.replicas' },
          },
          additionalPrinterColumns: [
            { name: 'Size', type: 'integer', jsonPath: '.spec.size' },
            { name: 'Port', type: 'integer', jsonPath: '.spec.ports[?(@.note=="main")].port', priority: 1 },
          ],
          selectableFields: [{ jsonPath: '.spec.color' }],
        },
      ],
      ...change,
    },
  };
}

/** Watches a CRD until it has a condition with the given type and status, and returns the CRD. */
export async function untilCondition(client: RestClient, name: string, type: string, status = 'True'): Promise<Json> {
  const path = `${definitions}?watch=true&fieldSelector=metadata.name=${name}`;
  const stream = client.watch(path);
  for (;;) {
    const { object } = await stream.next();
    const conditions = (object.status?.conditions ?? []) as readonly { type: string; status: string }[];
    if (!conditions.some((one) => one.type === type && one.status === status)) continue;
    stream.stop();
    return object;
  }
}

/**
 * Builds an override for `definition()` that gives the CRD a single version whose `spec` field has the given schema.
 */
export const ofSpec = (spec: object, more: object = {}) => ({
  versions: [
    {
      name: 'v1',
      served: true,
      storage: true,
      schema: { openAPIV3Schema: { type: 'object', ...more, properties: { spec: { type: 'object', ...spec } } } },
    },
  ],
});
