/**
 * The CEL functions for optional values. `or` and `orValue` are not here because they are built into the interpreter.
 */
import { type Functions, memberOverload, globalOverload } from './declaration.ts';
import * as types from '../types/type.ts';
import {
  listElements,
  createFailure,
  hasKind,
  type List,
  createList,
  none,
  createOptional,
  costSizeOf,
  type Value,
} from '../values/value.ts';
import { any, list, listParameter as listOfType, optional } from './parameters.ts';

/** Returns true if a value is the zero value of its type, which is the value of an unset field. */
function isZero(value: Value): boolean {
  if (value === null || value === false || value === 0n || value === 0 || value === '') return true;
  if (value instanceof Uint8Array || hasKind(value, 'list') || hasKind(value, 'map')) return costSizeOf(value) === 0;
  if (hasKind(value, 'uint')) return value.value === 0n;
  return hasKind(value, 'duration') && value.nanos === 0n;
}

function unwrap(values: List): Value {
  const present: Value[] = [];
  for (const element of listElements(values)) {
    if (!hasKind(element, 'optional')) return createFailure('value is not optional');
    if (element.value !== undefined) present.push(element.value);
  }
  return createList(present);
}

const [a, maybe] = [any.type, optional.type];

export const optionalFunctions: Functions = new Map([
  ['optional.of', [globalOverload({ takes: [any], gives: maybe, run: ([value]) => createOptional(value) })]],
  [
    'optional.ofNonZeroValue',
    [globalOverload({ takes: [any], gives: maybe, run: ([value]) => (isZero(value) ? none : createOptional(value)) })],
  ],
  ['optional.none', [globalOverload({ takes: [], gives: maybe, run: () => none })]],
  [
    'value',
    [
      memberOverload({
        takes: [optional],
        gives: a,
        run: ([{ value }]) => value ?? (value === null ? null : createFailure('optional.none() dereference')),
      }),
    ],
  ],
  ['hasValue', [memberOverload({ takes: [optional], gives: types.bool, run: ([{ value }]) => value !== undefined })]],
  [
    'first',
    [
      memberOverload({
        takes: [list],
        gives: maybe,
        run: ([items]) => (items.size === 0 ? none : createOptional(items.at(0))),
      }),
    ],
  ],
  [
    'last',
    [
      memberOverload({
        takes: [list],
        gives: maybe,
        run: ([items]) => (items.size === 0 ? none : createOptional(items.at(items.size - 1))),
      }),
    ],
  ],
  [
    'optional.unwrap',
    [globalOverload({ takes: [listOfType(optional)], gives: list.type, run: ([values]) => unwrap(values) })],
  ],
  [
    'unwrapOpt',
    [memberOverload({ takes: [listOfType(optional)], gives: list.type, run: ([values]) => unwrap(values) })],
  ],
]);
