/** Range checks, comparison and formatting of CEL's 64-bit integers and doubles. */
import { createFailure, type Failure, hasKind, type Uint, type Value } from './value.ts';

const minInt64 = -(2n ** 63n);
const maxInt64 = 2n ** 63n - 1n;
const maxUint64 = 2n ** 64n - 1n;

export const inInt64 = (value: bigint): boolean => value >= minInt64 && value <= maxInt64;
export const inUint64 = (value: bigint): boolean => value >= 0n && value <= maxUint64;

export function checkedInt(value: bigint): bigint | Failure {
  return inInt64(value) ? value : createFailure('integer overflow');
}

export function checkedUint(value: bigint): Uint | Failure {
  return inUint64(value) ? { kind: 'uint', value } : createFailure('unsigned integer overflow');
}

export type Sign = -1 | 0 | 1;

export function signOf(value: number | bigint): Sign {
  if (value === 0 || value === 0n) return 0;
  return value < 0 ? -1 : 1;
}

type Numeric = bigint | number;

/** Returns an int, uint or double as a JavaScript bigint or number. Returns undefined for any other value. */
export function asNumeric(value: Value): Numeric | undefined {
  if (typeof value === 'bigint' || typeof value === 'number') return value;
  return hasKind(value, 'uint') ? value.value : undefined;
}

/**
 * Compares two numbers. An integer that is compared with a double is first converted to the nearest double.
 * @returns the sign of `a - b`, or undefined if either number is NaN
 */
export function compareNumbers(a: Numeric, b: Numeric): Sign | undefined {
  if (typeof a !== typeof b) return compareNumbers(Number(a), Number(b));
  if (a < b) return -1;
  if (a > b) return 1;
  return Number.isNaN(a) || Number.isNaN(b) ? undefined : 0;
}

/** Formats a double like Go's `%g`. */
export function doubleText(value: number): string {
  if (Number.isNaN(value)) return 'NaN';
  if (!Number.isFinite(value)) return value > 0 ? '+Inf' : '-Inf';
  if (value === 0) return Object.is(value, -0) ? '-0' : '0';
  const [mantissa = '', exponent = ''] = value.toExponential().split('e');
  const power = Number(exponent);
  if (power < -4 || power >= 6) {
    return `${mantissa}e${power < 0 ? '-' : '+'}${String(Math.abs(power)).padStart(2, '0')}`;
  }
  return plainText(value);
}

/** Formats a number with a fixed number of decimal places. Rounds half to even, as Go does. */
export function fixedText(value: number, digits: number): string {
  const text = value.toFixed(digits);
  // The number is exactly halfway between two rounded values if the dropped digits are a 5 followed only by zeros.
  // Checking thirty more digits is enough to detect that.
  const further = value
    .toFixed(Math.min(digits + 30, 100))
    .slice(text.length)
    .replace('.', '');
  if (!/^50*$/u.test(further) || !/[13579]$/u.test(text)) return text;
  const units = String(BigInt(text.replaceAll(/[-.]/gu, '')) - 1n).padStart(digits + 1, '0');
  const whole = units.slice(0, units.length - digits);
  return `${value < 0 ? '-' : ''}${whole}${digits === 0 ? '' : `.${units.slice(-digits)}`}`;
}

/** Formats a double without an exponent, like Go's `%f` with the shortest precision. */
export function plainText(value: number): string {
  const text = String(value);
  if (!text.includes('e')) return text;
  const [mantissa = '', exponent = ''] = text.split('e');
  const [whole = '', fraction = ''] = mantissa.replace('-', '').split('.');
  const power = Number(exponent);
  const sign = value < 0 ? '-' : '';
  const digits = whole + fraction;
  if (power < 0) return `${sign}0.${'0'.repeat(-power - 1)}${digits}`;
  return sign + digits.padEnd(whole.length + power, '0');
}
