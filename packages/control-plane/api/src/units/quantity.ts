/**
 * Exact quantities, as Kubernetes' `resource.Quantity`: `0.5`, `500m`, `64Mi`, `1e3`. They are held as a bigint of
 * nano-units, Kubernetes' precision; finer values round away from zero. The canonical form keeps the format, and uses
 * the largest suffix that leaves an integer.
 */
import { OperatingError } from '@flotilla/base';

export type QuantityNotation = 'decimal' | 'binary' | 'exponent';

export interface Quantity {
  readonly nanos: bigint;
  readonly notation: QuantityNotation;
}

const nanosPerUnit = 1_000_000_000n;
const nanosPerMilli = 1_000_000n;
/** Binary quantities are capped at this, as in Kubernetes. Decimal ones may be larger. */
const maxBinaryUnits = 2n ** 63n - 1n;
/** Longer strings are rejected, because exact arithmetic on long numbers is slow. */
const maxLength = 200;
/** Exponents are capped at this. Kubernetes takes hours to parse `1e999999999`. */
const exponentLimit = maxLength + 40;

const decimalExponents: Readonly<Record<string, number>> = {
  n: -9,
  u: -6,
  m: -3,
  '': 0,
  k: 3,
  M: 6,
  G: 9,
  T: 12,
  P: 15,
  E: 18,
};
const binaryBits: Readonly<Record<string, number>> = { Ki: 10, Mi: 20, Gi: 30, Ti: 40, Pi: 50, Ei: 60 };
const decimalSuffixes = new Map(Object.entries(decimalExponents).map(([suffix, exponent]) => [exponent, suffix]));
const binarySuffixes = ['', ...Object.keys(binaryBits)];

const wrongFormat = "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'";
const wrongSuffix = "unable to parse quantity's suffix";

function notAQuantity(text: string): OperatingError {
  return new OperatingError('API_BAD_QUANTITY', text);
}

interface Parts {
  readonly negative: boolean;
  readonly whole: string;
  readonly fraction: string;
  readonly suffix: string;
}

function split(text: string): Parts {
  if (text.length > maxLength) throw notAQuantity(`quantities must be no more than ${maxLength} characters`);
  const match = /^([+-]?)([0-9]*)(?:\.([0-9]*))?(.*)$/su.exec(text);
  const [, sign = '', whole = '', fraction = '', suffix = ''] = match ?? [];
  if (text === '' || !/^[eEinumkKMGTP]*[-+]?[0-9]*$/u.test(suffix)) throw notAQuantity(wrongFormat);
  return { negative: sign === '-', whole: whole.replace(/^0+/u, ''), fraction, suffix };
}

interface Scale {
  readonly notation: QuantityNotation;
  readonly exponent: number;
  readonly bits: number;
}

function scaleOf(suffix: string): Scale {
  const decimal = decimalExponents[suffix];
  if (decimal !== undefined) return { notation: 'decimal', exponent: decimal, bits: 0 };
  const bits = binaryBits[suffix];
  if (bits !== undefined) return { notation: 'binary', exponent: 0, bits };
  if (!/^[eE][-+]?[0-9]+$/u.test(suffix)) throw notAQuantity(wrongSuffix);
  const exponent = Number(suffix.slice(1));
  return { notation: 'exponent', exponent: Math.max(-exponentLimit, Math.min(exponentLimit, exponent)), bits: 0 };
}

function divideAwayFromZero(dividend: bigint, divisor: bigint): bigint {
  const quotient = dividend / divisor;
  if (dividend % divisor === 0n) return quotient;
  return dividend < 0n ? quotient - 1n : quotient + 1n;
}

/** A cluster has few distinct quantities, and each write of a pod parses its own several times. */
const parsed = new Map<string, Quantity>();
const parsedMax = 1024;

/** Throws `API_BAD_QUANTITY` with Kubernetes' message for an invalid quantity. */
export function parseQuantity(input: string | number): Quantity {
  const text = String(input);
  const known = parsed.get(text);
  if (known) return known;
  const quantity = quantityOf(split(text.trim()));
  if (parsed.size === parsedMax) parsed.clear();
  if (text.length <= maxLength) parsed.set(text, quantity);
  return quantity;
}

function quantityOf({ negative, whole, fraction, suffix }: Parts): Quantity {
  const { notation, exponent, bits } = scaleOf(suffix);
  const digits = BigInt(`0${whole}${fraction}`) << BigInt(bits);
  const power = 9 + exponent - fraction.length;
  const magnitude = power >= 0 ? digits * 10n ** BigInt(power) : divideAwayFromZero(digits, 10n ** BigInt(-power));
  const max = maxBinaryUnits * nanosPerUnit;
  const capped = notation === 'binary' && magnitude > max ? max : magnitude;
  return { nanos: negative ? -capped : capped, notation };
}

/** How often `factor` divides `value`, at most `limit` times. */
function factorCount(value: bigint, factor: bigint, limit: number): number {
  let count = 0;
  for (let rest = value; count < limit && rest % factor === 0n; rest /= factor) count++;
  return count;
}

function formatBinary(units: bigint): string {
  const power = factorCount(units, 1024n, binarySuffixes.length - 1);
  return `${units / 1024n ** BigInt(power)}${binarySuffixes[power]}`;
}

function formatDecimal(nanos: bigint, notation: QuantityNotation): string {
  const largest = notation === 'exponent' ? Infinity : 9;
  const thousands = factorCount(nanos, 1000n, largest);
  const exponent = thousands * 3 - 9;
  const mantissa = nanos / 1000n ** BigInt(thousands);
  if (notation === 'exponent') return exponent === 0 ? `${mantissa}` : `${mantissa}e${exponent}`;
  return `${mantissa}${decimalSuffixes.get(exponent)}`;
}

/** The canonical form. Binary quantities that are fractional or below 1024 are formatted as decimal. */
export function formatQuantity({ nanos, notation }: Quantity): string {
  if (nanos === 0n) return '0';
  const units = nanos / nanosPerUnit;
  const whole = nanos % nanosPerUnit === 0n;
  const small = nanos < 1024n * nanosPerUnit && nanos > -1024n * nanosPerUnit;
  return notation === 'binary' && whole && !small ? formatBinary(units) : formatDecimal(nanos, notation);
}

/** The form that Kubernetes would store: `1000m` becomes `1`, `0.5Gi` becomes `512Mi`. */
export function canonicalQuantity(input: string | number): string {
  return formatQuantity(parseQuantity(input));
}

export function compareQuantities(a: Quantity, b: Quantity): -1 | 0 | 1 {
  if (a.nanos === b.nanos) return 0;
  return a.nanos < b.nanos ? -1 : 1;
}

/** The sum, in the format of `a` unless that is zero. */
export function addQuantities(a: Quantity, b: Quantity): Quantity {
  return { nanos: a.nanos + b.nanos, notation: a.nanos === 0n ? b.notation : a.notation };
}

export function subtractQuantities(a: Quantity, b: Quantity): Quantity {
  return { nanos: a.nanos - b.nanos, notation: a.nanos === 0n ? b.notation : a.notation };
}

/** Whole units, rounded away from zero: bytes of memory, numbers of pods. Exact up to 2^53. */
export function quantityUnits(input: string | number): number {
  return Number(divideAwayFromZero(parseQuantity(input).nanos, nanosPerUnit));
}

/** Thousandths, rounded away from zero: CPU. */
export function quantityMillis(input: string | number): number {
  return Number(divideAwayFromZero(parseQuantity(input).nanos, nanosPerMilli));
}

/** Rounds a canonical quantity away from zero to thousandths: `100u` becomes `1m`. */
export function roundedUpToMilli(amount: string): string {
  if (!/[nu]$|e-/u.test(amount)) return amount;
  const { nanos, notation } = parseQuantity(amount);
  return formatQuantity({ nanos: divideAwayFromZero(nanos, nanosPerMilli) * nanosPerMilli, notation });
}
