/** Variables of expressions about users: the `claims` of a token, and the `user` made of them. */
import { type SchemaWords, type Scope, declaredSchema, readerOf, types } from '@flotilla/cel';
import { scopeWith } from './environment.ts';

const text: SchemaWords = { type: 'string' };
const texts: SchemaWords = { type: 'array', items: text };
const userWords: SchemaWords = {
  type: 'object',
  properties: {
    username: text,
    uid: text,
    groups: texts,
    extra: { type: 'object', additionalProperties: texts },
  },
};

/** The scope of rules and mappings of claims. */
export const claimsScope: Scope = scopeWith(new Map([['claims', types.map(types.string, types.dyn)]]));

const user = declaredSchema(userWords, { name: 'kubernetes.UserInfo', isObjectOfItsOwn: false })?.type ?? types.dyn;
/** The scope of rules about users. */
export const userScope: Scope = scopeWith(new Map([['user', user]]));

/** Reads the value of `user`. */
export const readUser = readerOf(userWords);
