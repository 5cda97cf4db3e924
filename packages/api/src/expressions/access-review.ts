/** Variables of expressions about access: `request`, the spec of a SubjectAccessReview. Texts that it leaves out are empty. */
import { type SchemaWords, type Scope, declaredSchema, readerOf, types } from '@flotilla/cel';
import { scopeWith } from './environment.ts';

const text: SchemaWords = { type: 'string' };
const texts: SchemaWords = { type: 'array', items: text };
const object = (properties: Readonly<Record<string, SchemaWords>>): SchemaWords => ({ type: 'object', properties });
const requirement = object({ key: text, operator: text, values: texts });
const selector = object({ requirements: { type: 'array', items: requirement } });

const words = object({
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

/** The scope of the match conditions of an authorisation webhook. */
export const accessReviewScope: Scope = scopeWith(
  new Map([['request', declaredSchema(words, { name, isObjectOfItsOwn: false })?.type ?? types.dyn]]),
);

/** Reads the value of `request`. */
export const readAccessReview = readerOf(words);
