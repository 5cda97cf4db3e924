/** Builds CEL environments, which hold the functions and types that an expression can use. */
import { changeFunctions } from './functions/change-text.ts';
import { conversions } from './functions/conversions.ts';
import { listFunctions } from './functions/lists.ts';
import { operatorLibraries } from './functions/operators.ts';
import { optionalFunctions } from './functions/optionals.ts';
import { searchFunctions } from './functions/search-text.ts';
import { times } from './functions/times.ts';
import type { Scope } from './checker/check.ts';
import { type Functions, joinFunctions } from './functions/declaration.ts';
import * as types from './types/type.ts';

const standardLibraries = [
  ...operatorLibraries,
  conversions,
  searchFunctions,
  changeFunctions,
  times,
  listFunctions,
  optionalFunctions,
];

/** The standard types that an expression can use as values, as in `type(x) == int`, keyed by name. */
const standardTypes = new Map<string, types.CelType>([
  ['bool', types.bool],
  ['int', types.int],
  ['uint', types.uint],
  ['double', types.double],
  ['string', types.string],
  ['bytes', types.bytes],
  ['list', types.list(types.dyn)],
  ['map', types.map(types.dyn, types.dyn)],
  ['null_type', types.nullType],
  ['type', { kind: 'type', of: types.dyn }],
  ['google.protobuf.Timestamp', types.timestamp],
  ['google.protobuf.Duration', types.duration],
  ['optional_type', types.optional(types.dyn)],
]);

export interface Extensions {
  readonly libraries?: readonly Functions[];
  /** Types that expressions can refer to by name. */
  readonly namedTypes?: readonly (readonly [string, types.CelType])[];
}

/**
 * Builds the scope in which an expression with the given variables is type-checked.
 * @param objectTypes the types that an expression can instantiate, as in `Object{…}`
 */
export type Environment = (variables: Scope['variables'], objectTypes?: Scope['types']) => Scope;

/** Returns a function that builds scopes containing the standard libraries and the given extensions. */
export function createEnvironment({ libraries = [], namedTypes = [] }: Extensions = {}): Environment {
  const functions = joinFunctions(...standardLibraries, ...libraries);
  const named = new Map([...standardTypes, ...namedTypes]);
  return (variables, objectTypes) => ({
    variables,
    functions,
    types: objectTypes ? { get: (name) => named.get(name) ?? objectTypes.get(name) } : named,
  });
}
