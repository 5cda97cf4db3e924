/**
 * Declares the CEL variable `request`, a SubjectAccessReviewSpec, for the match conditions of authorization webhooks.
 */
import { type SchemaKeywords, type Scope, declaredSchema, schemaReader, types } from '@flotilla/cel';
import { scopeWith } from './environment.ts';

const text: SchemaKeywords = { type: 'string' };
const texts: SchemaKeywords = { type: 'array', items: text };
const object = (properties: Readonly<Record<string, SchemaKeywords>>): SchemaKeywords => ({
  type: 'object',
  properties,
});
const requirement = object({ key: text, operator: text, values: texts });
const selector = object({ requirements: { type: 'array', items: requirement } });

const schema = object({
  resourceAttributes: object({
    namespace: text,
    verb: text,
    group: text,
    version: text,
    resource: text,
    subresource: text,
    name: text,
    fieldSelector: selector,
    labelSelector: selector,
  }),
  nonResourceAttributes: object({ path: text, verb: text }),
  user: text,
  groups: texts,
  uid: text,
  extra: { type: 'object', additionalProperties: texts },
});

const name = 'kubernetes.SubjectAccessReviewSpec';

/** The CEL scope (variables and functions) of an authorization webhook's match conditions. */
export const accessReviewScope: Scope = scopeWith(
  new Map([['request', declaredSchema(schema, { name, isObjectOfItsOwn: false })?.type ?? types.dyn]]),
);

/** Converts a SubjectAccessReviewSpec to the CEL value of the variable `request`. */
export const readAccessReview = schemaReader(schema);
