/** Kubernetes' CEL quantity library, as in `quantity('1Gi').isGreaterThan(quantity('500M'))`. */
import { OperatingError } from '@flotilla/base';
import {
  type CelType,
  type Functions,
  type Opaque,
  type Overload,
  type Value,
  createFailure,
  inInt64,
  memberOverload,
  opaqueType,
  parameters,
  globalOverload,
  stringScanCost,
  types,
} from '@flotilla/cel';
import {
  addQuantities,
  compareQuantities,
  parseQuantity,
  type Quantity,
  subtractQuantities,
} from '../../units/quantity.ts';

const { int, string } = parameters;

const quantity = opaqueType<Quantity>('kubernetes.Quantity');
export const quantityType = quantity.type;
const nanosPerUnit = 1_000_000_000n;

export const toCelQuantity = (value: Quantity): Opaque => quantity.make(value, value.nanos);

function parse(text: string): Value {
  try {
    return toCelQuantity(parseQuantity(text));
  } catch (error) {
    if (error instanceof OperatingError) return createFailure(error.message);
    throw error;
  }
}

/** Returns the quantity as an integer, or undefined if it has a fraction or does not fit in an int64. */
function wholeUnits({ nanos }: Quantity): bigint | undefined {
  const units = nanos / nanosPerUnit;
  return nanos % nanosPerUnit === 0n && inInt64(units) ? units : undefined;
}

type Join = (a: Quantity, b: Quantity) => Quantity;

const join = (run: Join): readonly Overload[] => [
  memberOverload({
    takes: [quantity, quantity],
    gives: quantity.type,
    run: ([a, b]) => toCelQuantity(run(quantity.contentOf(a), quantity.contentOf(b))),
  }),
  memberOverload({
    takes: [quantity, int],
    gives: quantity.type,
    run: ([a, b]) => toCelQuantity(run(quantity.contentOf(a), { nanos: b * nanosPerUnit, notation: 'exponent' })),
  }),
];

const compared = (gives: CelType, run: (sign: -1 | 0 | 1) => Value): readonly Overload[] => [
  memberOverload({
    takes: [quantity, quantity],
    gives,
    run: ([a, b]) => run(compareQuantities(quantity.contentOf(a), quantity.contentOf(b))),
  }),
];

const reading = stringScanCost({ of: 0 });
const cannotConvert = createFailure('cannot convert value to integer');

export const quantityFunctions: Functions = new Map([
  [
    'quantity',
    [globalOverload({ takes: [string], gives: quantity.type, cost: reading, run: ([text]) => parse(text) })],
  ],
  [
    'isQuantity',
    [
      globalOverload({
        takes: [string],
        gives: types.bool,
        cost: reading,
        run: ([text]) => quantity.accepts(parse(text)),
      }),
    ],
  ],
  [
    'sign',
    [
      globalOverload({
        takes: [quantity],
        gives: types.int,
        run: ([value]) => BigInt(compareQuantities(quantity.contentOf(value), parseQuantity(0))),
      }),
    ],
  ],
  ['isGreaterThan', compared(types.bool, (sign) => sign > 0)],
  ['isLessThan', compared(types.bool, (sign) => sign < 0)],
  ['compareTo', compared(types.int, BigInt)],
  [
    'asApproximateFloat',
    [
      memberOverload({
        takes: [quantity],
        gives: types.double,
        run: ([value]) => Number(quantity.contentOf(value).nanos) / Number(nanosPerUnit),
      }),
    ],
  ],
  [
    'asInteger',
    [
      memberOverload({
        takes: [quantity],
        gives: types.int,
        run: ([value]) => wholeUnits(quantity.contentOf(value)) ?? cannotConvert,
      }),
    ],
  ],
  [
    'isInteger',
    [
      memberOverload({
        takes: [quantity],
        gives: types.bool,
        run: ([value]) => wholeUnits(quantity.contentOf(value)) !== undefined,
      }),
    ],
  ],
  ['add', join(addQuantities)],
  ['sub', join(subtractQuantities)],
]);
