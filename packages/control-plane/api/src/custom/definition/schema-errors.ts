/** Validates the OpenAPI schema of one version of a CustomResourceDefinition. */
import { type FieldError, forbidden, invalidField } from '../../field-error.ts';
import type { DefaultCheck } from '../rules/check-rules.ts';
import { ruleErrors } from '../rules/rule-errors.ts';
import { defaultErrors } from './default-errors.ts';
import type { JsonSchema } from '../schema/json-schema.ts';
import { hasUnsupportedKeywords, structuralErrors } from '../schema/structural-rules.ts';
import { wordErrors } from '../schema/keyword-rules.ts';

/**
 * The schema keywords that are allowed at the root if the status subresource is enabled. They are spelled as in
 * Kubernetes' Go struct, because the error message lists them.
 */
const rootKeywords = [
  'Description',
  'Type',
  'Format',
  'Title',
  'Maximum',
  'ExclusiveMaximum',
  'Minimum',
  'ExclusiveMinimum',
  'MaxLength',
  'MinLength',
  'Pattern',
  'MaxItems',
  'MinItems',
  'UniqueItems',
  'MultipleOf',
  'Required',
  'Items',
  'Properties',
  'ExternalDocs',
  'Example',
  'XPreserveUnknownFields',
  'XValidations',
] as const;
const rootKeywordsOfJson: ReadonlySet<string> = new Set([
  ...rootKeywords.slice(0, -2).map((keyword) => keyword.charAt(0).toLowerCase() + keyword.slice(1)),
  'x-kubernetes-preserve-unknown-fields',
  'x-kubernetes-validations',
]);

export function schemaErrors(
  schema: JsonSchema,
  path: string,
  { hasStatus, checkDefault }: { readonly hasStatus: boolean; readonly checkDefault: DefaultCheck },
): readonly FieldError[] {
  const errors = [
    ...(hasStatus ? rootErrors(schema, path) : []),
    ...(schema.nullable === true ? [forbidden(`${path}.nullable`, 'nullable cannot be true at the root')] : []),
    ...(hasUnsupportedKeywords(schema) ? [] : structureErrors(schema, path, checkDefault)),
    ...wordErrors(schema, path),
  ];
  const isSound = errors.length === 0 && !hasUnsupportedKeywords(schema);
  errors.push(...ruleErrors(schema, path, { isSound }));
  if (errors.length > 0 || !hasUnsupportedKeywords(schema)) return errors;
  return [invalidField(path, '', "OpenAPIV3Schema 'schema' is not supported")];
}

function structureErrors(schema: JsonSchema, path: string, checkDefault: DefaultCheck): readonly FieldError[] {
  const errors = structuralErrors(schema, path);
  return errors.length > 0 ? errors : defaultErrors(schema, path, checkDefault);
}

/** Validates the root of a schema when the status subresource is enabled. Only the first problem is reported. */
function rootErrors(schema: JsonSchema, path: string): readonly FieldError[] {
  if (schema.type !== undefined && schema.type !== 'object') {
    const detail =
      'only "object" is allowed as the type at the root of the schema if the status subresource is enabled';
    return [invalidField(`${path}.type`, schema.type, detail)];
  }
  if (Object.keys(schema).every((keyword) => rootKeywordsOfJson.has(keyword))) return [];
  const detail = `only [${rootKeywords.join(' ')}] fields are allowed at the root of the schema if the status subresource is enabled`;
  return [invalidField(path, schema, detail)];
}
