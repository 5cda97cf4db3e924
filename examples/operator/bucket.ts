import { conditionsSchema, customResource } from 'flotilla/client';

export const buckets = customResource({
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: 'buckets.example.com' },
  spec: {
    group: 'example.com',
    scope: 'Namespaced',
    names: { kind: 'Bucket', plural: 'buckets' },
    versions: [
      {
        name: 'v1',
        served: true,
        storage: true,
        subresources: { status: {} },
        schema: {
          openAPIV3Schema: {
            type: 'object',
            required: ['spec'],
            properties: {
              spec: { type: 'object', required: ['quotaGiB'], properties: { quotaGiB: { type: 'integer' } } },
              status: { type: 'object', properties: { conditions: conditionsSchema } },
            },
          },
        },
      },
    ],
  },
});
