/**
 * Declares the CEL operators, the `size` function, and the short-circuiting operators that the interpreter implements
 * itself.
 */
import { comparing, type CostModel, joining, joiningLists, lookingUp, one } from '../cost/model.ts';
import { operators } from '../syntax/expression.ts';
import { type Functions, memberOverload, type Overload, type Parameter, globalOverload } from './declaration.ts';
import * as types from '../types/type.ts';
import { compareValues, areValuesEqual } from './equality.ts';
import { checkedInt as inRange, type Sign, checkedUint as inUnsignedRange } from '../values/number.ts';
import { subtractTimestamps, createDuration, createTimestamp } from '../values/time.ts';
import { listElements, createFailure, type Failure, costSizeOf, type Value } from '../values/value.ts';
import { concatenateLists } from './concatenate.ts';
import {
  any,
  bool,
  bytes,
  double,
  duration,
  int,
  list,
  map,
  optional,
  other,
  string,
  timestamp,
  uint,
} from './parameters.ts';

/**
 * Declares an overload for the type checker only. It has no implementation because the operator is built into the
 * interpreter.
 */
function form(parameters: readonly types.CelType[], result: types.CelType): Overload {
  return { isMember: false, parameters, result, cost: one, call: () => undefined };
}

const [a, b] = [any.type, other.type];
const [listType, mapType] = [list.type, map.type];
const maybe = types.optional;

const forms: Functions = new Map([
  [operators.conditional, [form([types.bool, a, a], a)]],
  [operators.and, [form([types.bool, types.bool], types.bool)]],
  [operators.or, [form([types.bool, types.bool], types.bool)]],
  [operators.notStrictlyFalse, [form([types.bool], types.bool)]],
  [
    operators.index,
    [
      form([listType, types.int], a),
      form([mapType, a], b),
      form([maybe(listType), types.int], maybe(a)),
      form([maybe(mapType), a], maybe(b)),
    ],
  ],
  [
    operators.optionalIndex,
    [
      form([listType, types.int], maybe(a)),
      form([maybe(listType), types.int], maybe(a)),
      form([mapType, a], maybe(b)),
      form([maybe(mapType), a], maybe(b)),
    ],
  ],
]);

const binary = <T extends Value>(type: Parameter<T>, run: (x: T, y: T) => Value, cost?: CostModel): Overload =>
  globalOverload({ takes: [type, type], gives: type.type, ...(cost && { cost }), run: ([x, y]) => run(x, y) });

function divided(x: bigint, y: bigint, divide: (x: bigint, y: bigint) => Value): Value {
  return y === 0n ? createFailure('division by zero') : divide(x, y);
}

function remainder(x: bigint, y: bigint, divide: (x: bigint, y: bigint) => Value): Value {
  return y === 0n ? createFailure('modulus by zero') : divide(x, y);
}

const arithmetic: Functions = new Map([
  [
    operators.add,
    [
      binary(bytes, (x, y) => Buffer.concat([x, y]), joining),
      binary(double, (x, y) => x + y),
      binary(duration, (x, y) => createDuration(x.nanos + y.nanos)),
      globalOverload({
        takes: [duration, timestamp],
        gives: types.timestamp,
        run: ([x, y]) => createTimestamp(x.nanos + y.nanos, y.offsetMinutes),
      }),
      globalOverload({
        takes: [timestamp, duration],
        gives: types.timestamp,
        run: ([x, y]) => createTimestamp(x.nanos + y.nanos, x.offsetMinutes),
      }),
      binary(int, (x, y) => inRange(x + y)),
      globalOverload({
        takes: [list, list],
        gives: listType,
        cost: joiningLists,
        run: ([x, y], meter) => concatenateLists(x, y, meter),
      }),
      binary(string, (x, y) => x + y, joining),
      binary(uint, (x, y) => inUnsignedRange(x.value + y.value)),
    ],
  ],
  [
    operators.subtract,
    [
      binary(double, (x, y) => x - y),
      binary(duration, (x, y) => createDuration(x.nanos - y.nanos)),
      binary(int, (x, y) => inRange(x - y)),
      globalOverload({
        takes: [timestamp, duration],
        gives: types.timestamp,
        run: ([x, y]) => createTimestamp(x.nanos - y.nanos, x.offsetMinutes),
      }),
      globalOverload({
        takes: [timestamp, timestamp],
        gives: types.duration,
        run: ([x, y]) => subtractTimestamps(x, y),
      }),
      binary(uint, (x, y) => inUnsignedRange(x.value - y.value)),
    ],
  ],
  [
    operators.multiply,
    [
      binary(double, (x, y) => x * y),
      binary(int, (x, y) => inRange(x * y)),
      binary(uint, (x, y) => inUnsignedRange(x.value * y.value)),
    ],
  ],
  [
    operators.divide,
    [
      binary(double, (x, y) => x / y),
      binary(int, (x, y) => divided(x, y, () => inRange(x / y))),
      binary(uint, (x, y) => divided(x.value, y.value, () => inUnsignedRange(x.value / y.value))),
    ],
  ],
  [
    operators.modulo,
    [
      binary(int, (x, y) => remainder(x, y, () => x % y)),
      binary(uint, (x, y) => remainder(x.value, y.value, () => inUnsignedRange(x.value % y.value))),
    ],
  ],
  [
    operators.negate,
    [
      globalOverload({ takes: [double], gives: types.double, run: ([x]) => -x }),
      globalOverload({ takes: [int], gives: types.int, run: ([x]) => inRange(-x) }),
    ],
  ],
  [operators.not, [globalOverload({ takes: [bool], gives: types.bool, run: ([x]) => !x })]],
]);

const numbers = [int, uint, double];
const comparable: readonly (readonly [Parameter, Parameter])[] = [
  [bool, bool],
  ...numbers.flatMap((x) => numbers.map((y) => [x, y] as const)),
  [string, string],
  [bytes, bytes],
  [timestamp, timestamp],
  [duration, duration],
];

function ordering(decide: (sign: Sign) => boolean): readonly Overload[] {
  const run = ([x, y]: readonly [Value, Value]): boolean | Failure => {
    const sign = compareValues(x, y);
    return typeof sign === 'number' ? decide(sign) : sign;
  };
  return comparable.map(([x, y]) =>
    globalOverload({ takes: [x, y], gives: types.bool, cost: x === string || x === bytes ? comparing : one, run }),
  );
}

const relations: Functions = new Map([
  [
    operators.equals,
    [
      globalOverload({
        takes: [any, any],
        gives: types.bool,
        cost: comparing,
        run: ([x, y], meter) => areValuesEqual(x, y, meter),
      }),
    ],
  ],
  [
    operators.notEquals,
    [
      globalOverload({
        takes: [any, any],
        gives: types.bool,
        cost: comparing,
        run: ([x, y], meter) => !areValuesEqual(x, y, meter),
      }),
    ],
  ],
  [operators.less, ordering((sign) => sign < 0)],
  [operators.lessEquals, ordering((sign) => sign <= 0)],
  [operators.greater, ordering((sign) => sign > 0)],
  [operators.greaterEquals, ordering((sign) => sign >= 0)],
  [
    operators.in,
    [
      globalOverload({
        takes: [any, list],
        gives: types.bool,
        cost: lookingUp,
        run([item, items], meter) {
          meter.touch(items.size);
          for (const element of listElements(items)) if (areValuesEqual(element, item, meter)) return true;
          return false;
        },
      }),
      globalOverload({ takes: [any, map], gives: types.bool, run: ([key, entries]) => entries.get(key) !== undefined }),
    ],
  ],
]);

const size: Functions = new Map([
  [
    'size',
    [bytes, list, map, string].flatMap((of: Parameter) =>
      [globalOverload, memberOverload].map((declare) =>
        declare({ takes: [of], gives: types.int, run: ([x]) => BigInt(costSizeOf(x)) }),
      ),
    ),
  ],
]);

/** Declarations of `or` and `orValue`, which return a fallback if an optional value is empty. */
const alternatives: Functions = new Map([
  ['or', [{ ...form([optional.type, optional.type], optional.type), isMember: true }]],
  ['orValue', [{ ...form([optional.type, a], a), isMember: true }]],
]);

export const operatorLibraries = [forms, arithmetic, relations, size, alternatives] as const;
