/** The CEL variables of structured authentication: a token's `claims`, and the `user` mapped from them. */
import { type SchemaKeywords, type Scope, declaredSchema, schemaReader, types } from '@flotilla/cel';
import { scopeWith } from './environment.ts';

const text: SchemaKeywords = { type: 'string' };
const texts: SchemaKeywords = { type: 'array', items: text };
const userSchema: SchemaKeywords = {
  type: 'object',
  properties: {
    username: text,
    uid: text,
    groups: texts,
    extra: { type: 'object', additionalProperties: texts },
  },
};

/** The CEL scope of claim validation rules and claim mappings. */
export const claimsScope: Scope = scopeWith(new Map([['claims', types.map(types.string, types.dyn)]]));

const user = declaredSchema(userSchema, { name: 'kubernetes.UserInfo', isObjectOfItsOwn: false })?.type ?? types.dyn;
/** The CEL scope of user validation rules. */
export const userScope: Scope = scopeWith(new Map([['user', user]]));

/** Converts a UserInfo to the CEL value of the variable `user`. */
export const readUser = schemaReader(userSchema);
