/** This file has builders for the add-on's resource types, and for the schemas of their CustomResourceDefinitions. */
import type { KubeObject } from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';

export type CustomType<T extends KubeObject = KubeObject> = ResourceType<T> & { readonly apiVersion: string };

export function customType<T extends KubeObject>(
  apiVersion: string,
  names: Pick<ResourceType, 'kind' | 'plural' | 'namespaced'>,
): CustomType<T> {
  const [group = '', version = ''] = apiVersion.split('/');
  return { apiVersion, group, version, ...names };
}

export const text = { type: 'string' };
export const flag = { type: 'boolean' };
export const count = { type: 'integer', minimum: 0, maximum: 2 ** 31 - 1 };
export const enumSchema = (...values: readonly string[]) => ({ type: 'string', enum: values });
export const arraySchema = (items: object, maxItems?: number) => ({
  type: 'array',
  items,
  ...(maxItems && { maxItems }),
});
export const objectSchema = (properties: object, ...required: readonly string[]) => ({
  type: 'object',
  properties,
  ...(required.length > 0 && { required }),
});
export const rules = (...all: readonly { rule: string; message: string }[]) => ({ 'x-kubernetes-validations': all });
export const column = (name: string, jsonPath: string, type = 'string') => ({ name, type, jsonPath });

export interface DefinitionParts {
  /** The kind's OpenAPI schema. If it has a `status` property, the status subresource is enabled. */
  readonly schema: { readonly properties: object };
  readonly shortNames?: readonly string[];
  /** Additional printer columns, which are shown between Name and Age. */
  readonly columns?: readonly object[];
}

export function buildResourceDefinition(
  { group, version, kind, plural, namespaced }: Omit<ResourceType, 'model'>,
  { schema, shortNames, columns = [] }: DefinitionParts,
) {
  const names = { kind, plural, singular: kind.toLowerCase(), listKind: `${kind}List`, categories: ['clusternet'] };
  return {
    apiVersion: 'apiextensions.k8s.io/v1',
    kind: 'CustomResourceDefinition',
    metadata: { name: `${plural}.${group}` },
    spec: {
      group,
      scope: namespaced ? 'Namespaced' : 'Cluster',
      names: { ...names, ...(shortNames && { shortNames }) },
      versions: [
        {
          name: version,
          served: true,
          storage: true,
          schema: { openAPIV3Schema: schema },
          ...('status' in schema.properties && { subresources: { status: {} } }),
          additionalPrinterColumns: [...columns, column('Age', '.metadata.creationTimestamp', 'date')],
        },
      ],
    },
  };
}
