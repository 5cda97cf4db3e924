/** The CEL type conversion functions, such as `int(x)` and `string(x)`. */
import { decodeUtf8 } from '@flotilla/base';
import { type CostModel, one, stringScanCost, sizeOfFirst } from '../cost/model.ts';
import { scaleRange } from '../cost/range.ts';
import { type Functions, type Overload, type Parameter, globalOverload } from './declaration.ts';
import * as types from '../types/type.ts';
import { doubleText, inInt64, checkedInt as inRange, checkedUint as inUnsignedRange } from '../values/number.ts';
import {
  durationText,
  parseDuration,
  parseTimestamp,
  toWholeSeconds,
  createTimestamp,
  timestampText,
} from '../values/time.ts';
import { createFailure, type Failure, typeNameOf, type Value } from '../values/value.ts';
import { any, bool, bytes, double, duration, int, string, timestamp, uint } from './parameters.ts';

const from = <T extends Value>(
  of: Parameter<T>,
  gives: types.CelType,
  run: (value: T) => Value,
  cost: CostModel = one,
): Overload => globalOverload({ takes: [of], gives, cost, run: ([value]) => run(value) });

const same = (of: Parameter): Overload => from(of, of.type, (value) => value);

const noConversion = (to: string): Failure => createFailure(`type conversion error from 'string' to '${to}'`);

const truths = new Map([
  ...['1', 't', 'T', 'TRUE', 'true', 'True'].map((text) => [text, true] as const),
  ...['0', 'f', 'F', 'FALSE', 'false', 'False'].map((text) => [text, false] as const),
]);

function parseWhole(text: string, pattern: RegExp): bigint | undefined {
  return pattern.test(text) ? BigInt(text.replace('+', '')) : undefined;
}

function parseDouble(text: string): number | undefined {
  if (/^[+-]?(?:inf|infinity)$/iu.test(text)) return text.startsWith('-') ? -Infinity : Infinity;
  if (/^nan$/iu.test(text)) return NaN;
  const isNumber = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?$/u.test(text);
  return isNumber && Number.isFinite(Number(text)) ? Number(text) : undefined;
}

/**
 * Converts a double to an integer, truncating toward zero. Returns undefined for NaN and for a magnitude of `max` or
 * more.
 */
function wholeOf(value: number, max: number): bigint | undefined {
  return Number.isNaN(value) || Math.abs(value) >= max ? undefined : BigInt(Math.trunc(value));
}

function decodeValidUtf8(value: Uint8Array): string | Failure {
  const text = decodeUtf8(value);
  if (Buffer.compare(Buffer.from(text), value) === 0) return text;
  return createFailure('invalid UTF-8 in bytes, cannot convert to string');
}

const toBytes = stringScanCost({
  of: 0,
  result: (args) => ({ min: sizeOfFirst(args).min, max: scaleRange(sizeOfFirst(args), 4).max }),
});
const toText = stringScanCost({
  of: 0,
  result: (args) => ({ min: Math.trunc(sizeOfFirst(args).min / 4), max: sizeOfFirst(args).max }),
});

export const conversions: Functions = new Map([
  [
    'type',
    [
      globalOverload({
        takes: [any],
        gives: { kind: 'type', of: any.type },
        run: ([x]) => ({ kind: 'type', name: typeNameOf(x) }),
      }),
    ],
  ],
  ['dyn', [from(any, types.dyn, (value) => value)]],
  ['bool', [same(bool), from(string, types.bool, (text) => truths.get(text) ?? noConversion('bool'))]],
  ['bytes', [same(bytes), from(string, types.bytes, (text) => Buffer.from(text), toBytes)]],
  [
    'double',
    [
      same(double),
      from(int, types.double, Number),
      from(string, types.double, (text) => parseDouble(text) ?? noConversion('double')),
      from(uint, types.double, ({ value }) => Number(value)),
    ],
  ],
  [
    'duration',
    [
      same(duration),
      from(string, types.duration, (text) => parseDuration(text) ?? noConversion('google.protobuf.Duration')),
    ],
  ],
  [
    'int',
    [
      same(int),
      from(double, types.int, (value) => wholeOf(value, 2 ** 63) ?? createFailure('integer overflow')),
      from(duration, types.int, ({ nanos }) => nanos),
      from(string, types.int, (text) => {
        const value = parseWhole(text, /^[+-]?\d+$/u);
        return value !== undefined && inInt64(value) ? value : noConversion('int');
      }),
      from(timestamp, types.int, ({ nanos }) => toWholeSeconds(nanos)),
      from(uint, types.int, ({ value }) => inRange(value)),
    ],
  ],
  [
    'string',
    [
      same(string),
      from(bool, types.string, String),
      from(bytes, types.string, decodeValidUtf8, toText),
      from(double, types.string, doubleText),
      from(duration, types.string, durationText),
      from(int, types.string, String),
      from(timestamp, types.string, timestampText),
      from(uint, types.string, ({ value }) => String(value)),
    ],
  ],
  [
    'timestamp',
    [
      same(timestamp),
      from(int, types.timestamp, (seconds) => createTimestamp(seconds * 1_000_000_000n)),
      from(string, types.timestamp, (text) => parseTimestamp(text) ?? noConversion('google.protobuf.Timestamp')),
    ],
  ],
  [
    'uint',
    [
      same(uint),
      from(double, types.uint, (value) => {
        const whole = value < 0 ? undefined : wholeOf(value, 2 ** 64);
        return whole === undefined ? createFailure('unsigned integer overflow') : inUnsignedRange(whole);
      }),
      from(int, types.uint, inUnsignedRange),
      from(string, types.uint, (text) => {
        const value = parseWhole(text, /^\d+$/u);
        const unsigned = value === undefined ? undefined : inUnsignedRange(value);
        return unsigned?.kind === 'uint' ? unsigned : noConversion('uint');
      }),
    ],
  ],
]);
