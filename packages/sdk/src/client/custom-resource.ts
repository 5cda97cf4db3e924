/**
 * Derives TypeScript types for custom resources from their CustomResourceDefinition. `json-schema-to-ts` turns a JSON
 * Schema into a type, so this file first translates Kubernetes' structural schema into an equivalent JSON Schema.
 */
import type { KubeObject } from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import type { FromSchema, JSONSchema } from 'json-schema-to-ts';

/** The fields of a CustomResourceDefinition that `customResource` reads. A definition may have any others. */
export interface DefinitionManifest {
  readonly apiVersion: 'apiextensions.k8s.io/v1';
  readonly kind: 'CustomResourceDefinition';
  readonly metadata: { readonly name: string };
  readonly spec: {
    readonly group: string;
    readonly scope: 'Namespaced' | 'Cluster';
    readonly names: { readonly kind: string; readonly plural: string };
    readonly versions: readonly {
      readonly name: string;
      readonly storage: boolean;
      readonly schema: { readonly openAPIV3Schema: object };
    }[];
  };
}

/** Describes a custom kind. The client and `runController` accept it wherever they accept a built-in kind. */
export interface CustomResource<T extends KubeObject, Definition> extends ResourceType<T> {
  /**
   * The CustomResourceDefinition of this kind. To install it, pass it to
   * `client.resource(customResourceDefinitions).apply`.
   */
  readonly definition: Definition;
}

/** The TypeScript type of the objects of a kind, such as `ResourceObject<typeof greetings>`. */
export type ResourceObject<Kind> = Kind extends ResourceType<infer T> ? T : never;

/**
 * Translates a structural schema into JSON Schema. The API server prunes fields that the schema does not declare, so
 * objects allow no additional properties unless they preserve unknown fields. `anyOf`, `oneOf`, `allOf` and `not` are
 * omitted, because in a structural schema they only validate values.
 */
export type PrunedSchema<Schema> = Pick<
  Schema,
  keyof Schema & ('type' | 'enum' | 'required' | 'default' | 'nullable')
> &
  (Schema extends { readonly 'x-kubernetes-int-or-string': true }
    ? { type: ['integer', 'string'] }
    : Schema extends { readonly items: infer Items }
      ? { items: PrunedSchema<Items> }
      : Schema extends { readonly additionalProperties: infer Values extends object }
        ? { additionalProperties: PrunedSchema<Values> }
        : Schema extends { readonly properties: infer Fields }
          ? {
              properties: { [Name in keyof Fields]: PrunedSchema<Fields[Name]> };
              additionalProperties: Schema extends
                | { readonly 'x-kubernetes-preserve-unknown-fields': true }
                | { readonly 'x-kubernetes-embedded-resource': true }
                ? true
                : false;
            }
          : unknown);

/**
 * The type of an object with the given `openAPIV3Schema`, as the API server returns it. A field that is required or has
 * a default is always present.
 */
export type CustomObject<Schema> =
  PrunedSchema<Schema> extends infer Pruned extends JSONSchema
    ? FromSchema<Pruned> extends infer Fields
      ? KubeObject & { readonly [Name in keyof Fields as Exclude<Name, keyof KubeObject>]: Fields[Name] }
      : never
    : never;

/** The schema of the named version of a definition, or of its storage version if `Version` is undefined. */
export type VersionSchema<Definition extends DefinitionManifest, Version> = Extract<
  Definition['spec']['versions'][number],
  Version extends string ? { readonly name: Version } : { readonly storage: true }
>['schema']['openAPIV3Schema'];

/**
 * Returns the kind that a CustomResourceDefinition defines, typed according to its schema. It does not install the
 * definition. For the types to be inferred, write the definition inside the call, or declare it `as const`.
 * @param version the API version to use. Default: the storage version.
 * @throws OperatingError code `INVALID_OPTIONS` if the definition has no such version
 */
export function customResource<
  const Definition extends DefinitionManifest,
  Version extends Definition['spec']['versions'][number]['name'] | undefined = undefined,
>(
  definition: Definition,
  version?: Version,
): CustomResource<CustomObject<VersionSchema<Definition, Version>>, Definition> {
  const { group, scope, names, versions } = definition.spec;
  const chosen = versions.find(({ name, storage }) => (version === undefined ? storage : name === version));
  if (!chosen) {
    const missing = version === undefined ? 'storage version' : `version ${version}`;
    throw new OperatingError('INVALID_OPTIONS', `the definition ${definition.metadata.name} has no ${missing}`);
  }
  const { kind, plural } = names;
  return { group, version: chosen.name, kind, plural, namespaced: scope === 'Namespaced', definition };
}
