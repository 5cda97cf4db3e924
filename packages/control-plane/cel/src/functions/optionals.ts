/** Optional values. `or` and `orValue` are built into the interpreter. */
import { type Functions, member, plain } from './declaration.ts';
import * as types from '../types/type.ts';
import {
  listElements,
  failure,
  is,
  type List,
  createList,
  none,
  createOptional,
  costSizeOf,
  type Value,
} from '../values/value.ts';
import { any, list, listParameter as listOfType, optional } from './parameters.ts';

/** Whether a value is the zero value of its type, which is the value of an unset field. */
function isZero(value: Value): boolean {
  if (value === null || value === false || value === 0n || value === 0 || value === '') return true;
  if (value instanceof Uint8Array || is(value, 'list') || is(value, 'map')) return costSizeOf(value) === 0;
  if (is(value, 'uint')) return value.value === 0n;
  return is(value, 'duration') && value.nanos === 0n;
}

function unwrap(values: List): Value {
  const present: Value[] = [];
  for (const element of listElements(values)) {
    if (!is(element, 'optional')) return failure('value is not optional');
    if (element.value !== undefined) present.push(element.value);
  }
  return createList(present);
}

const [a, maybe] = [any.type, optional.type];

export const optionalFunctions: Functions = new Map([
  ['optional.of', [plain({ takes: [any], gives: maybe, run: ([value]) => createOptional(value) })]],
  [
    'optional.ofNonZeroValue',
    [plain({ takes: [any], gives: maybe, run: ([value]) => (isZero(value) ? none : createOptional(value)) })],
  ],
  ['optional.none', [plain({ takes: [], gives: maybe, run: () => none })]],
  [
    'value',
    [
      member({
        takes: [optional],
        gives: a,
        run: ([{ value }]) => value ?? (value === null ? null : failure('optional.none() dereference')),
      }),
    ],
  ],
  ['hasValue', [member({ takes: [optional], gives: types.bool, run: ([{ value }]) => value !== undefined })]],
  [
    'first',
    [
      member({
        takes: [list],
        gives: maybe,
        run: ([items]) => (items.size === 0 ? none : createOptional(items.at(0))),
      }),
    ],
  ],
  [
    'last',
    [
      member({
        takes: [list],
        gives: maybe,
        run: ([items]) => (items.size === 0 ? none : createOptional(items.at(items.size - 1))),
      }),
    ],
  ],
  ['optional.unwrap', [plain({ takes: [listOfType(optional)], gives: list.type, run: ([values]) => unwrap(values) })]],
  ['unwrapOpt', [member({ takes: [listOfType(optional)], gives: list.type, run: ([values]) => unwrap(values) })]],
]);
