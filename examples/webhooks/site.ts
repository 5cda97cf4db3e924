import { conditionsSchema, customResource } from 'flotilla/client';

const schemaOf = <const Spec extends object>(spec: Spec) =>
  ({
    openAPIV3Schema: {
      type: 'object',
      required: ['spec'],
      properties: { spec, status: { type: 'object', properties: { conditions: conditionsSchema } } },
    },
  }) as const;
const served = { served: true, subresources: { status: {} } };
const text = { type: 'string' } as const;
const v1 = schemaOf({ type: 'object', required: ['host'], properties: { host: text, title: text } });
const v1alpha1 = schemaOf({ type: 'object', required: ['domain'], properties: { domain: text, title: text } });

export const sites = customResource({
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: 'sites.example.com' },
  spec: {
    group: 'example.com',
    scope: 'Namespaced',
    names: { kind: 'Site', plural: 'sites' },
    versions: [
      { ...served, name: 'v1', storage: true, schema: v1 },
      { ...served, name: 'v1alpha1', storage: false, schema: v1alpha1 },
    ],
  },
});
export const oldSites = customResource(sites.definition, 'v1alpha1');
