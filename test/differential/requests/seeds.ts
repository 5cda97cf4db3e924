/**
 * Loads the seed objects that test cases start from, with their schemas. The schemas of built-in kinds come from
 * Flotilla's generated table of Kubernetes API fields, and those of custom resources from their
 * CustomResourceDefinitions.
 */
import { readFileSync } from 'node:fs';
import { type Field, type Model, type Schema, builtinKinds, loadModel } from '@flotilla/api';
import type { JsonObject } from '@flotilla/base';
import { parseAllDocuments } from 'yaml';

interface Document extends JsonObject {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: { readonly name?: string; readonly namespace?: string };
}

export interface Version {
  readonly apiVersion: string;
  /** The URL path of the resource's collection in this version. */
  readonly path: string;
  readonly model: Model;
}

export interface Seed {
  readonly object: Document;
  /**
   * The API versions that serve the object, starting with its own. Only custom resources have several, and their bodies
   * are the same in each.
   */
  readonly versions: readonly Version[];
  readonly subresources: readonly string[];
  /**
   * How test cases use the object:
   * - `own`: each case creates its own copy under a unique name.
   * - `standing`: it is created once, and all writes are dry runs. This is for objects that affect other objects, or
   *   that the API server's controllers write to.
   * - `review`: it is a review object, which is never stored.
   */
  readonly life: 'own' | 'standing' | 'review';
}

interface JsonSchema {
  readonly type?: string;
  readonly format?: string;
  readonly properties?: Readonly<Record<string, JsonSchema>>;
  readonly required?: readonly string[];
  readonly additionalProperties?: JsonSchema;
  readonly items?: JsonSchema;
  readonly 'x-kubernetes-int-or-string'?: boolean;
}

interface Definition extends Document {
  readonly spec: {
    readonly group: string;
    readonly scope: string;
    readonly names: { readonly plural: string; readonly kind: string };
    readonly versions: readonly {
      readonly name: string;
      readonly subresources?: JsonObject;
      readonly schema: { readonly openAPIV3Schema: JsonSchema };
    }[];
  };
}

function documents<T>(file: string): readonly T[] {
  const text = readFileSync(new URL(`../../../test/differential/requests/${file}`, import.meta.url), 'utf8');
  return parseAllDocuments(text).map((document) => document.toJS() as T);
}

export const definitions = documents<Definition>('definitions.yaml');

export const apiVersionPath = (apiVersion: string): string =>
  `/${apiVersion.includes('/') ? 'apis' : 'api'}/${apiVersion}`;

function collectionPath(apiVersion: string, place: { plural: string; namespace: string | false }): string {
  return `${apiVersionPath(apiVersion)}${place.namespace === false ? '' : `/namespaces/${place.namespace}`}/${place.plural}`;
}

function schemaOf(json: JsonSchema, name: string): Schema {
  if (json['x-kubernetes-int-or-string']) return { type: 'intOrString' };
  if (json.items) return { type: 'list', items: schemaOf(json.items, name) };
  if (json.additionalProperties) return { type: 'map', values: schemaOf(json.additionalProperties, name) };
  if (json.properties) return customModel(json, name);
  if (json.format === 'date-time') return { type: 'time' };
  if (json.format === 'duration') return { type: 'duration' };
  const scalars = { string: 'string', integer: 'int64', number: 'double', boolean: 'boolean' } as const;
  return { type: Object.entries(scalars).find(([type]) => type === json.type)?.[1] ?? 'raw' };
}

function customModel({ properties = {}, required = [] }: JsonSchema, name: string): Model {
  const fields = Object.entries(properties).map(([key, json]): [string, Field] => {
    const schema = key === 'metadata' ? loadModel('meta/v1', 'ObjectMeta') : schemaOf(json, `${name}.${key}`);
    return [key, { schema, required: required.includes(key), filled: false, merging: {} }];
  });
  return { type: 'model', name, atomic: false, fields: Object.fromEntries(fields) };
}

function customSeed(object: Document): Seed {
  const spec = definitions.find((definition) => definition.spec.names.kind === object.kind)?.spec;
  if (!spec) throw new Error(`seeds.yaml has a ${object.kind}, which is neither built in nor in definitions.yaml`);
  const versions = spec.versions.map(({ name, schema: { openAPIV3Schema } }) => {
    const apiVersion = `${spec.group}/${name}`;
    const path = collectionPath(apiVersion, { ...spec.names, namespace: spec.scope === 'Namespaced' && 'default' });
    const properties = { ...openAPIV3Schema.properties, metadata: {} };
    return { apiVersion, path, model: customModel({ properties }, object.kind) };
  });
  const isOwn = ({ apiVersion }: Version): number => Number(apiVersion === object.apiVersion);
  const subresources = Object.keys(spec.versions[0]?.subresources ?? {});
  return { object, versions: versions.toSorted((a, b) => isOwn(b) - isOwn(a)), subresources, life: 'own' };
}

function seedOf(object: Document): Seed {
  const kind = builtinKinds.byType(object);
  if (!kind) return customSeed(object);
  const { apiVersion, plural, model, resource } = kind;
  const { name = '', namespace = 'default' } = object.metadata;
  const path = collectionPath(apiVersion, { plural, namespace: kind.namespaced && namespace });
  const parts = resource.subresources.filter((one) => one.part && one.verbs.includes('patch'));
  const stored = name.includes('standing') ? 'standing' : 'own';
  return {
    object,
    versions: [{ apiVersion, path, model }],
    subresources: parts.map((part) => part.name),
    life: resource.verbs.includes('get') ? stored : 'review',
  };
}

export const seeds: readonly Seed[] = documents<Document>('seeds.yaml').map(seedOf);
