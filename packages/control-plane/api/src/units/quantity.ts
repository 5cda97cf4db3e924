/**
 * Exact arithmetic on quantities such as `0.5`, `500m`, `64Mi` and `1e3`, like `resource.Quantity` in Kubernetes. A
 * quantity is stored as a bigint of nano-units, the precision of Kubernetes, and finer values are rounded away from
 * zero. The canonical form keeps the notation and uses the largest suffix that gives an integer.
 */
// The dashboard runs this file in a browser, which can't load the rest of base.
import { OperatingError } from '@flotilla/base/errors';

type QuantityNotation = 'decimal' | 'binary' | 'exponent';

export interface Quantity {
  readonly nanos: bigint;
  readonly notation: QuantityNotation;
}

const nanosPerUnit = 1_000_000_000n;
const nanosPerMilli = 1_000_000n;
/**
 * The maximum value of a quantity with a binary suffix. Larger values are clamped, as in Kubernetes. Decimal quantities
 * are not clamped.
 */
const maxBinaryUnits = 2n ** 63n - 1n;
/**
 * Maximum length of a quantity string. Longer strings are rejected, because exact arithmetic on long numbers is slow.
 */
const maxLength = 200;
/**
 * Maximum magnitude of an exponent. Larger exponents are clamped to keep parsing fast: Kubernetes takes hours to parse
 * `1e999999999`.
 */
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

/**
 * Cache of parsed quantities. A cluster uses few distinct quantities, and every write of a pod parses the pod's
 * quantities several times.
 */
const parsed = new Map<string, Quantity>();
const parsedMax = 1024;

/**
 * Parses a quantity such as `500m` or `64Mi`.
 * @throws OperatingError `API_BAD_QUANTITY`, with the message of Kubernetes, if the quantity is invalid.
 */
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

/** Returns how many times `value` can be divided evenly by `factor`, up to `limit`. */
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

/** Formats a quantity in canonical form. A binary quantity that is fractional or below 1024 is formatted as decimal. */
export function formatQuantity({ nanos, notation }: Quantity): string {
  if (nanos === 0n) return '0';
  const units = nanos / nanosPerUnit;
  const whole = nanos % nanosPerUnit === 0n;
  const small = nanos < 1024n * nanosPerUnit && nanos > -1024n * nanosPerUnit;
  return notation === 'binary' && whole && !small ? formatBinary(units) : formatDecimal(nanos, notation);
}

/**
 * Returns the canonical form of a quantity, which is what Kubernetes would store: `1000m` becomes `1`, and `0.5Gi`
 * becomes `512Mi`.
 */
export function canonicalQuantity(input: string | number): string {
  return formatQuantity(parseQuantity(input));
}

export function compareQuantities(a: Quantity, b: Quantity): -1 | 0 | 1 {
  if (a.nanos === b.nanos) return 0;
  return a.nanos < b.nanos ? -1 : 1;
}

/** Adds two quantities. The result has the notation of `a`, or that of `b` if `a` is zero. */
export function addQuantities(a: Quantity, b: Quantity): Quantity {
  return { nanos: a.nanos + b.nanos, notation: a.nanos === 0n ? b.notation : a.notation };
}

export function subtractQuantities(a: Quantity, b: Quantity): Quantity {
  return { nanos: a.nanos - b.nanos, notation: a.nanos === 0n ? b.notation : a.notation };
}

/**
 * Converts a quantity to whole units, such as bytes or pods, rounding away from zero. The result is exact up to 2^53.
 */
export function quantityUnits(input: string | number): number {
  return Number(divideAwayFromZero(parseQuantity(input).nanos, nanosPerUnit));
}

/** Converts a quantity to thousandths of a unit, such as CPU millicores, rounding away from zero. */
export function quantityMillis(input: string | number): number {
  return Number(divideAwayFromZero(parseQuantity(input).nanos, nanosPerMilli));
}

/** Rounds a canonical quantity away from zero to thousandths: `100u` becomes `1m`. */
export function roundedUpToMilli(amount: string): string {
  if (!/[nu]$|e-/u.test(amount)) return amount;
  const { nanos, notation } = parseQuantity(amount);
  return formatQuantity({ nanos: divideAwayFromZero(nanos, nanosPerMilli) * nanosPerMilli, notation });
}
