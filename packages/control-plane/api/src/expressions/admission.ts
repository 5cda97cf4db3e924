/**
 * The CEL variables of admission: `object`, `oldObject`, `request`, `namespaceObject` and `authorizer`, and a policy's
 * `params` and `variables`. Objects are `dyn`, so their types are checked at run time.
 */
import {
  type CelType,
  type Compiled,
  type SchemaKeywords,
  type Scope,
  compileExpression,
  declaredSchema,
  isProgram,
  joinFunctions,
  schemaReader,
  types,
} from '@flotilla/cel';
import { scopeWith } from './environment.ts';
import { authorizerType, resourceCheckType } from './library/authorizer.ts';
import { patchFunctions, patchType } from './patch-types.ts';

const text: SchemaKeywords = { type: 'string' };
const texts: SchemaKeywords = { type: 'array', items: text };
const textMap: SchemaKeywords = { type: 'object', additionalProperties: text };
const object = (properties: Readonly<Record<string, SchemaKeywords>>): SchemaKeywords => ({
  type: 'object',
  properties,
});
const kind = object({ group: text, version: text, kind: text });
const resource = object({ group: text, version: text, resource: text });

const requestSchema = object({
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

const time: SchemaKeywords = { type: 'string', format: 'date-time' };
const namespaceSchema = object({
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

function typeOf(schema: SchemaKeywords, name: string, more: ReadonlyMap<string, CelType> = new Map()): CelType {
  const declared = declaredSchema(schema, { name, isObjectOfItsOwn: false })?.type;
  if (declared?.kind !== 'object') return types.dyn;
  return types.object(name, { get: (field) => more.get(field) ?? declared.fields.get(field) });
}

const requestType = typeOf(requestSchema, 'kubernetes.AdmissionRequest', new Map([['options', types.dyn]]));
const namespaceType = typeOf(namespaceSchema, 'kubernetes.Namespace');

/** Converts a Namespace to the CEL value of the variable `namespaceObject`. */
export const readNamespace = schemaReader(namespaceSchema);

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

/** The CEL scope (variables and functions) of admission match conditions. */
export const conditionScope: Scope = scopeWith(new Map(common));
export const conditionScopeWithParams: Scope = scopeWith(new Map([...common, ...params]));

export interface PolicyScope {
  /** The CEL scope of the policy's validations and mutations. */
  readonly scope: Scope;
  /** The CEL scope of the policy's message expressions, which can't use `authorizer`. */
  readonly texts: Scope;
  /** The policy's compiled variables, keyed by `variables.NAME`. A variable may refer to earlier variables. */
  readonly variables: ReadonlyMap<string, Compiled>;
  /**
   * The compiled variables in declaration order, including those that are shadowed by a later variable with the same
   * name.
   */
  readonly declared: readonly Compiled[];
}

interface PolicySpec {
  readonly paramKind?: unknown;
  readonly variables?: readonly { readonly name: string; readonly expression: string }[] | undefined;
}

type ObjectTypes = Readonly<Record<'object' | 'params', CelType>>;
const untyped: ObjectTypes = { object: types.dyn, params: types.dyn };

/**
 * Compiles an admission policy's variables, and returns the CEL scopes for the policy's expressions.
 * @param typed the types of `object` and `params`. They are given only to compute the type-checking warnings in a
 *   policy's status.
 */
export function policyScope({ paramKind, variables = [] }: PolicySpec, typed = untyped): PolicyScope {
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
  const declared: Compiled[] = [];
  for (const { name, expression } of variables) {
    const variable = compileExpression(expression, scope);
    declared.push(variable);
    const type = isProgram(variable) ? variable.type : types.dyn;
    compiled.set(`variables.${name}`, variable);
    known.set(name, type);
    names.set(`variables.${name}`, type);
    namesOfTexts.set(`variables.${name}`, type);
  }
  return { scope, texts: scopeWith(namesOfTexts), variables: compiled, declared };
}
