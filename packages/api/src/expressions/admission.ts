/**
 * The variables that admission expressions can use: the object before and after, the request, its namespace, the authorizer, and for
 * policies their parameters and variables. Objects have no declared type: types are checked when an expression runs.
 */
import {
  type CelType,
  type Compiled,
  type SchemaWords,
  type Scope,
  compileExpression,
  declaredSchema,
  isProgram,
  joinFunctions,
  readerOf,
  types,
} from '@flotilla/cel';
import { scopeWith } from './environment.ts';
import { authorizerType, resourceCheckType } from './library/authorizer.ts';
import { patchFunctions, patchType } from './patch-types.ts';

const text: SchemaWords = { type: 'string' };
const texts: SchemaWords = { type: 'array', items: text };
const textMap: SchemaWords = { type: 'object', additionalProperties: text };
const object = (properties: Readonly<Record<string, SchemaWords>>): SchemaWords => ({ type: 'object', properties });
const kind = object({ group: text, version: text, kind: text });
const resource = object({ group: text, version: text, resource: text });

const requestWords = object({
  kind,
  resource,
  subResource: text,
  requestKind: kind,
  requestResource: resource,
  requestSubResource: text,
  name: text,
  namespace: text,
  operation: text,
  userInfo: object({
    username: text,
    uid: text,
    groups: texts,
    extra: { type: 'object', additionalProperties: texts },
  }),
  dryRun: { type: 'boolean' },
});

const time: SchemaWords = { type: 'string', format: 'date-time' };
const namespaceWords = object({
  metadata: object({
    name: text,
    generateName: text,
    namespace: text,
    labels: textMap,
    annotations: textMap,
    UID: text,
    creationTimestamp: time,
    deletionGracePeriodSeconds: { type: 'integer' },
    deletionTimestamp: time,
    generation: { type: 'integer' },
    resourceVersion: text,
    finalizers: texts,
  }),
  spec: object({ finalizers: texts }),
  status: object({
    phase: text,
    conditions: {
      type: 'array',
      items: object({ type: text, status: text, lastTransitionTime: time, reason: text, message: text }),
    },
  }),
});

function typeOf(words: SchemaWords, name: string, more: ReadonlyMap<string, CelType> = new Map()): CelType {
  const declared = declaredSchema(words, { name, isObjectOfItsOwn: false })?.type;
  if (declared?.kind !== 'object') return types.dyn;
  return types.object(name, { get: (field) => more.get(field) ?? declared.fields.get(field) });
}

const requestType = typeOf(requestWords, 'kubernetes.AdmissionRequest', new Map([['options', types.dyn]]));
const namespaceType = typeOf(namespaceWords, 'kubernetes.Namespace');

/** Reads the object of a namespace, for `namespaceObject`. */
export const readNamespace = readerOf(namespaceWords);

const withoutAuthorizer: readonly (readonly [string, CelType])[] = [
  ['object', types.dyn],
  ['oldObject', types.dyn],
  ['request', requestType],
  ['namespaceObject', namespaceType],
];
const common: typeof withoutAuthorizer = [
  ...withoutAuthorizer,
  ['authorizer', authorizerType],
  ['authorizer.requestResource', resourceCheckType],
];
const params = [['params', types.dyn]] as const;

/** The scope of match conditions. */
export const conditionScope: Scope = scopeWith(new Map(common));
export const conditionScopeWithParams: Scope = scopeWith(new Map([...common, ...params]));

export interface PolicyScope {
  /** The scope of validations and mutations. */
  readonly scope: Scope;
  /** The scope of message expressions, which can't use the authorizer. */
  readonly texts: Scope;
  /** Name in expressions (`variables.name`) → the variable's expression, which can use the variables before it. */
  readonly variables: ReadonlyMap<string, Compiled>;
}

interface PolicyWords {
  readonly paramKind?: unknown;
  readonly variables?: readonly { readonly name: string; readonly expression: string }[] | undefined;
}

type ObjectTypes = Readonly<Record<'object' | 'params', CelType>>;
const untyped: ObjectTypes = { object: types.dyn, params: types.dyn };

/** The names that the expressions of one policy can use. @param typed is for the warnings in a policy's status alone. */
export function policyScope({ paramKind, variables = [] }: PolicyWords, typed = untyped): PolicyScope {
  const known = new Map<string, CelType>();
  const own = [
    ['variables', types.object('kubernetes.variables', known)],
    ['object', typed.object],
    ['oldObject', typed.object],
    ...(paramKind === undefined ? [] : ([['params', typed.params]] as const)),
  ] as const;
  const names = new Map([...common, ...own]);
  const namesOfTexts = new Map([...withoutAuthorizer, ...own]);
  const patching = scopeWith(names, { get: patchType });
  const scope = { ...patching, functions: joinFunctions(patching.functions, patchFunctions) };
  const compiled = new Map<string, Compiled>();
  for (const { name, expression } of variables) {
    const variable = compileExpression(expression, scope);
    const type = isProgram(variable) ? variable.type : types.dyn;
    compiled.set(`variables.${name}`, variable);
    known.set(name, type);
    names.set(`variables.${name}`, type);
    namesOfTexts.set(`variables.${name}`, type);
  }
  return { scope, texts: scopeWith(namesOfTexts), variables: compiled };
}
