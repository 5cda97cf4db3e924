/**
 * Types for custom resources, derived from their definition. `json-schema-to-ts` turns a JSON Schema into a type; this file first turns
 * Kubernetes' structural schema into the JSON Schema that says the same.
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

/** A custom kind, which the client and `runController` take like a built-in one. */
export interface CustomResource<T extends KubeObject, Definition> extends ResourceType<T> {
  /** The definition, ready for `client.resource(customResourceDefinitions).apply`. */
  readonly definition: Definition;
}

/** The type of a kind's objects: `ResourceObject<typeof greetings>`. */
export type ResourceObject<Kind> = Kind extends ResourceType<infer T> ? T : never;

/**
 * Translates a structural schema into JSON Schema. The API server prunes the fields that a schema does not name, so objects are closed
 * unless they preserve unknown fields. `anyOf`, `oneOf`, `allOf` and `not` only validate values there, and are left out.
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

/** An object with this `openAPIV3Schema`, as the API server returns it: a field that is required or has a default is always present. */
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
 * Returns the kind that a CustomResourceDefinition defines, with the types of its schema. It does not install the definition. Write the
 * definition inside the call, or declare it `as const`.
 * @param version Default: the storage version.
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
