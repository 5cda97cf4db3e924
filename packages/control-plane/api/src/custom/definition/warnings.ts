/** Computes the warnings that the API server returns when it accepts a CustomResourceDefinition. */
import type { CustomResourceDefinition } from '../../object.ts';
import { schemaOfVersion } from '../schema/decode-schema.ts';
import { type JsonSchema, everySchema } from '../schema/json-schema.ts';
import { applicableFormat } from '../value/formats.ts';

function schemasOf({ spec }: CustomResourceDefinition): readonly JsonSchema[] {
  return spec.versions.flatMap((version) => {
    const schema = schemaOfVersion(version);
    return schema ? [...everySchema(schema)] : [];
  });
}

function unknownFormats(schemas: readonly JsonSchema[]): readonly string[] {
  return schemas.flatMap((schema) =>
    schema.format !== undefined && applicableFormat(schema) === undefined ? [schema.format] : [],
  );
}

/** Returns a warning for each unrecognized `format` in the CRD's schemas that the old CRD did not already have. */
export function definitionWarnings(
  definition: CustomResourceDefinition,
  old: CustomResourceDefinition | undefined,
): readonly string[] {
  const schemas = schemasOf(definition);
  const known = new Set(old && unknownFormats(schemasOf(old)));
  return unknownFormats(schemas)
    .filter((format) => !known.has(format))
    .map((format) => `unrecognized format ${JSON.stringify(format)}`);
}
