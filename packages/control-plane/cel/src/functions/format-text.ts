/**
 * Implements the CEL `format` function, as in `'%s of %d'.format([name, 3])`. It follows version 2 of cel-go's strings
 * extension with the locale en-US. Errors that can be detected from the argument types are reported at compile time.
 */
import type { Meter } from '../cost/meter.ts';
import { compareValues } from './equality.ts';
import { doubleText, fixedText, plainText } from '../values/number.ts';
import { durationText, timestampText } from '../values/time.ts';
import {
  listElements,
  createFailure,
  type Failure,
  hasKind,
  valueKindOf,
  type List,
  typeNameOf,
  type Value,
} from '../values/value.ts';
import { type Clause, splitFormatString, wrongType } from './format-clauses.ts';

function bytesText(value: Uint8Array): string | undefined {
  const text = Buffer.from(value).toString();
  return Buffer.compare(Buffer.from(text), value) === 0 ? text : undefined;
}

/** Formats an element of a list or a map. */
function innerText(value: Value, meter: Meter): string | Failure {
  const text = stringText(value, meter);
  if (typeof text !== 'string') return text;
  if (typeof value === 'string') return JSON.stringify(text);
  if (value instanceof Uint8Array) return `b${JSON.stringify(text)}`;
  if (typeof value === 'number') return Number.isFinite(value) ? fixedText(value, 6) : JSON.stringify(text);
  if (hasKind(value, 'timestamp') || hasKind(value, 'duration')) return `${value.kind}(${JSON.stringify(text)})`;
  return text;
}

/** Joins strings with commas, or returns the first failure among the inputs. */
function joined(texts: readonly (string | Failure)[]): string | Failure {
  const written: string[] = [];
  for (const text of texts) {
    if (typeof text !== 'string') return text;
    written.push(text);
  }
  return written.join(', ');
}

const keyKinds = new Set(['string', 'bool', 'int', 'uint']);

function mapText(value: Extract<Value, { kind: 'map' }>, meter: Meter): string | Failure {
  const odd = value.keys().find((key) => !keyKinds.has(valueKindOf(key)));
  if (odd !== undefined) {
    return createFailure(`error during formatting: no formatting function for map key of type ${typeNameOf(odd)}`);
  }
  const pairs = value.keys().map((key) => [innerText(key, meter), innerText(value.get(key) ?? null, meter)] as const);
  const sorted = pairs.toSorted(([a], [b]) => Number(compareValues(a, b)));
  const text = joined(
    sorted.map(([key, item]) => (typeof key === 'string' && typeof item === 'string' ? `${key}:${item}` : item)),
  );
  return typeof text === 'string' ? `{${text}}` : text;
}

function stringText(value: Value, meter: Meter): string | Failure {
  meter.touch(1);
  if (value === null) return 'null';
  if (typeof value === 'number') return doubleText(value);
  if (typeof value !== 'object') return String(value);
  if (value instanceof Uint8Array) {
    const cause = 'could not convert argument "invalid UTF-8 in bytes, cannot convert to string" to string';
    return bytesText(value) ?? createFailure(`error during formatting: ${cause}`);
  }
  switch (value.kind) {
    case 'list': {
      const text = joined(Array.from(listElements(value), (item) => innerText(item, meter)));
      return typeof text === 'string' ? `[${text}]` : text;
    }
    case 'map':
      return mapText(value, meter);
    case 'timestamp':
      return timestampText(value);
    case 'duration':
      return durationText(value);
    case 'uint':
      return String(value.value);
    case 'type':
      return value.name;
    default:
      return createFailure(wrongType('s', typeNameOf(value)));
  }
}

/** The strings that `%f` and `%e` accept in place of the doubles that have no CEL literal. */
const namedDoubles = new Map([
  ['NaN', NaN],
  ['Infinity', Infinity],
  ['-Infinity', -Infinity],
]);
const doubleOf = (value: Value): number | undefined =>
  typeof value === 'number' ? value : namedDoubles.get(typeof value === 'string' ? value : '');
const endless = (value: number): string => (Number.isNaN(value) ? 'NaN' : `${value < 0 ? '-' : ''}∞`);

/**
 * Maximum number of fractional digits that are computed for a double. Any further requested digits are treated as
 * zeros.
 */
const maxDigits = 60;

function groupedText(value: number, precision: number): string {
  if (!Number.isFinite(value)) return endless(value);
  const digits = Math.min(precision, maxDigits);
  const fixed = Math.abs(value) < 1e21 ? fixedText(value, digits) : plainText(value);
  const [whole = '', fraction = ''] = fixed.split('.');
  const grouped = whole.replaceAll(/\B(?=(?:\d{3})+$)/gu, ',');
  return precision === 0 ? grouped : `${grouped}.${fraction.padEnd(precision, '0')}`;
}

const superscripts = '⁰¹²³⁴⁵⁶⁷⁸⁹';

function scientificText(value: number, precision: number): string {
  if (!Number.isFinite(value)) return endless(value);
  const [mantissa = '', exponent = ''] = value.toExponential(Math.min(precision, maxDigits)).split('e');
  const power = Number(exponent);
  const raised = Array.from(String(Math.abs(power)).padStart(2, '0'), (digit) => superscripts[Number(digit)]);
  return `${mantissa}×10${power < 0 ? '⁻' : ''}${raised.join('')}`;
}

function wholeOf(value: Value): bigint | undefined {
  if (typeof value === 'bigint') return value;
  return hasKind(value, 'uint') ? value.value : undefined;
}

function binaryText(value: Value): string | undefined {
  if (typeof value === 'boolean') return value ? '1' : '0';
  return wholeOf(value)?.toString(2);
}

function hexText(value: Value): string | undefined {
  if (typeof value === 'string' || value instanceof Uint8Array) return Buffer.from(value).toString('hex');
  return wholeOf(value)?.toString(16);
}

/**
 * Formats one value according to a formatting clause.
 * @returns the text, or undefined if the clause does not support the value's type
 */
function clauseText({ letter, precision }: Clause, value: Value, meter: Meter): string | Failure | undefined {
  switch (letter) {
    case 's':
      return stringText(value, meter);
    case 'd':
      return wholeOf(value)?.toString();
    case 'f':
    case 'e': {
      const double = doubleOf(value);
      if (double === undefined) return undefined;
      return letter === 'f' ? groupedText(double, precision) : scientificText(double, precision);
    }
    case 'b':
      return binaryText(value);
    case 'x':
      return hexText(value);
    case 'X':
      return hexText(value)?.toUpperCase();
    case 'o':
      return wholeOf(value)?.toString(8);
  }
}

/** Formats a string by replacing each formatting clause with the next value of `args`. */
export function formatText(text: string, args: List, meter: Meter): string | Failure {
  let next = 0;
  let written = '';
  for (const piece of splitFormatString(text)) {
    if (typeof piece === 'string') {
      written += piece;
      continue;
    }
    if (next >= args.size) return createFailure(`index ${next} out of range`);
    if ('problem' in piece) return createFailure(piece.problem);
    meter.touchText(piece.precision);
    const value = args.at(next++);
    const part = clauseText(piece, value, meter) ?? createFailure(wrongType(piece.letter, typeNameOf(value)));
    if (typeof part !== 'string') return part;
    meter.touchText(part.length);
    written += part;
  }
  return written;
}
