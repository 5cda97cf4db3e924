/**
 * Serializes a changed JSON value without changing the numbers that it has kept. A number is _inexact_ if parsing and
 * serializing it gives another value, as with `1e400`, `9007199254740993.0` and `-0`.
 *
 * Both versions are parsed into _tagged_ trees, which keep the source text of numbers: `{"a":1.0}` is `{ sa: 'n1.0' }`.
 */
import { formatUnboundedNumber, stringifyUnboundedJson, stringifyWithTokens } from './exact-json.ts';

/** Every inexact number has 16 digits or an exponent of three digits, or is a negative zero. */
const inexactHint = /[\d.]{16}|\d[eE][+-]?\d{3}|-0(?:\.0+)?(?![\d.])/;
const jsonString = /"[^"\\]*(?:\\.[^"\\]*)*"/g;
const stringOrNumber = new RegExp(`${jsonString.source}|-?(?:\\d[\\d.eE+-]*|Infinity)`, 'g');

/**
 * Like `stringifyUnboundedJson`, but a number that has the same field and the same parsed value as in `previous` keeps
 * its source text. It may have moved within an array.
 * @throws RangeError if it is unclear which source text a number has.
 */
export function rewriteJson(previous: string, value: unknown): string | undefined {
  const plain = stringifyUnboundedJson(value);
  if (plain === undefined || !hasInexactNumber(previous)) return plain;
  const next = stringifyWithTokens(value, (part) => {
    if (part === Infinity || part === -Infinity) return String(part);
    return Object.is(part, -0) ? '-0' : formatUnboundedNumber(part);
  });
  return JSON.stringify(restore(parseTagged(previous), parseTagged(next))).replace(jsonString, (token) => {
    if (token[1] === 's') return `"${token.slice(2)}`;
    if (token.endsWith('Infinity"')) throw new RangeError('JSON cannot represent Infinity in a new place');
    return token.slice(2, -1);
  });
}

function hasInexactNumber(text: string): boolean {
  if (!inexactHint.test(text)) return false;
  if (!text.match(stringOrNumber)?.some((token) => !token.startsWith('"') && isInexact(token))) return false;
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

function isInexact(source: string): boolean {
  if (isBigint(source)) return false;
  const number = Number(source);
  return !Number.isFinite(number) || normalizeDecimal(source) !== normalizeDecimal(String(number));
}

function isBigint(source: string): boolean {
  return /^-?\d+$/.test(source) && !Number.isSafeInteger(Number(source));
}

/** Returns the same text for all spellings of a decimal number: `1.50` and `0.15e1` give `15e1`. */
function normalizeDecimal(source: string): string {
  const [, sign = '', whole = '', fraction = '', exponent = '0'] = /^(-?)(\d+)\.?(\d*)[eE]?(.+)?$/.exec(source) ?? [];
  const digits = (whole + fraction).replace(/^0+/, '');
  if (digits === '') return `${sign}0`;
  let end = digits.length;
  while (digits[end - 1] === '0') end--;
  return `${sign}${digits.slice(0, end)}e${Number(exponent) + digits.length - fraction.length}`;
}

function parseTagged(text: string): unknown {
  return JSON.parse(
    text.replace(stringOrNumber, (token) => (token.startsWith('"') ? `"s${token.slice(1)}` : `"n${token}"`)),
  );
}

/** Returns the same text for two numbers exactly if they are parsed to the same value. */
function identify(source: string): string {
  if (isBigint(source)) return `${source}n`;
  return Object.is(Number(source), -0) ? '-0' : String(Number(source));
}

function isObject(tree: unknown): tree is Record<string, unknown> {
  return typeof tree === 'object' && tree !== null && !Array.isArray(tree);
}

/** Copies a tagged tree with other numbers. `field` is a number's path without its array indexes. */
function mapNumbers(tree: unknown, change: (source: string, field: string) => string, field = ''): unknown {
  if (typeof tree === 'string') return tree.startsWith('n') ? `n${change(tree.slice(1), field)}` : tree;
  if (Array.isArray(tree)) return tree.map((item) => mapNumbers(item, change, `${field}[]`));
  if (!isObject(tree)) return tree;
  return Object.fromEntries(
    Object.entries(tree).map(([key, part]) => [key, mapNumbers(part, change, field + JSON.stringify(key))]),
  );
}

function isParsedAlike(first: unknown, second: unknown): boolean {
  return JSON.stringify(mapNumbers(first, identify)) === JSON.stringify(mapNumbers(second, identify));
}

function restore(previous: unknown, next: unknown): unknown {
  if (isObject(previous) && isObject(next))
    return Object.fromEntries(Object.entries(next).map(([key, part]) => [key, restore(previous[key], part)]));
  if (Array.isArray(previous) && Array.isArray(next)) {
    const keepsItems = isParsedAlike(previous, next.slice(0, previous.length));
    return keepsItems ? previous.concat(next.slice(previous.length)) : restoreByValue(previous, next);
  }
  return typeof next === 'string' && isParsedAlike(previous, next) ? previous : next;
}

/** An array's items may have moved, so its numbers are recognized by their field and their parsed value. */
function restoreByValue(previous: unknown, next: unknown): unknown {
  const sources = new Map<string, string[]>();
  mapNumbers(previous, (source, field) => {
    const key = field + identify(source);
    if (!sources.get(key)?.push(source)) sources.set(key, [source]);
    return source;
  });
  const inexact = new Map(
    [...sources]
      .filter(([, all]) => all.some(isInexact))
      .map(([key, all]) => [key, new Set(all.map(normalizeDecimal)).size === 1 ? all.toReversed() : []]),
  );
  return mapNumbers(next, (source, field) => {
    const unused = inexact.get(field + identify(source));
    const restored = unused ? unused.pop() : source;
    if (restored !== undefined) return restored;
    throw new RangeError(`a changed array has different numbers that JavaScript reads as ${identify(source)}`);
  });
}
