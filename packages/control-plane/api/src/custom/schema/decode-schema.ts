/**
 * Decodes the schemas in a CustomResourceDefinition. Some keywords, such as `additionalProperties`, accept either a
 * schema or another type. The generated model can't express such unions, so it accepts any JSON for them, and their
 * values are decoded here. As in Kubernetes' own decoder, unknown keywords in those values are dropped silently.
 */
import { isRecord } from '@flotilla/base';
import { type Codec, compiledCodec } from '../../schema/codec.ts';
import type { CustomResourceDefinition } from '../../object.ts';
import { decode } from '../../schema/decode.ts';
import { loadModel } from '../../schema/model-of.ts';
import { undecodableError } from '../../schema/scalar.ts';
import type { JsonSchema } from './json-schema.ts';

const schemaModel = loadModel('apiextensions/v1', 'JSONSchemaProps');
const plainCodec = compiledCodec(loadModel('apiextensions/v1', 'CustomResourceDefinition'));

function schemaFrom(value: unknown): JsonSchema {
  return complete(decode(schemaModel, value).object);
}

function schemaOrFlag(value: unknown): JsonSchema | boolean {
  if (typeof value === 'boolean') return value;
  if (isRecord(value)) return schemaFrom(value);
  throw undecodableError('boolean or JSON schema expected');
}

function oneOrMore(value: unknown): unknown {
  if (Array.isArray(value) && value.length > 0) return value.map(schemaFrom);
  return isRecord(value) ? schemaFrom(value) : undefined;
}

function schemaOrTexts(value: unknown): unknown {
  return isRecord(value) ? schemaFrom(value) : value;
}

function inMap(read: (value: unknown) => unknown): (value: unknown) => unknown {
  return (value) => {
    if (!isRecord(value)) return value;
    return Object.fromEntries(Object.entries(value).map(([key, inner]) => [key, read(inner)]));
  };
}

const completed = (value: unknown): unknown => complete(value as object);
const inList = (value: unknown): unknown => (Array.isArray(value) ? value.map(completed) : value);

/**
 * Maps each keyword to a decoder for its value. These are the keywords whose values the generated model leaves, wholly
 * or partly, as raw JSON.
 */
const readers: Readonly<Record<string, (value: unknown) => unknown>> = {
  items: oneOrMore,
  additionalProperties: schemaOrFlag,
  additionalItems: schemaOrFlag,
  dependencies: inMap(schemaOrTexts),
  properties: inMap(completed),
  patternProperties: inMap(completed),
  definitions: inMap(completed),
  allOf: inList,
  anyOf: inList,
  oneOf: inList,
  not: completed,
};

function complete(schema: object): JsonSchema {
  const entries = Object.entries(schema) as [string, unknown][];
  return Object.fromEntries(
    entries.map(([word, value]) => [word, Object.hasOwn(readers, word) ? readers[word]?.(value) : value]),
  );
}

/** The codec for CustomResourceDefinitions, which also decodes the schemas nested in them. */
export const definitionCodec: Codec<CustomResourceDefinition> = {
  ...plainCodec,
  decode(value) {
    const { object, strictProblems } = plainCodec.decode(value);
    const versions = object.spec.versions.map((version) => {
      const props = version.schema?.openAPIV3Schema;
      return props ? { ...version, schema: { openAPIV3Schema: complete(props) } } : version;
    });
    return { object: { ...object, spec: { ...object.spec, versions } }, strictProblems };
  },
};

/** Returns the OpenAPI schema of one version of a decoded CRD. */
export function schemaOfVersion({
  schema,
}: CustomResourceDefinition['spec']['versions'][number]): JsonSchema | undefined {
  return schema?.openAPIV3Schema as JsonSchema | undefined;
}
