/**
 * Parses and serializes JSON without rounding 64-bit integers. It also runs in a browser.
 *
 * A large integer is one that fits in an int64 but is not a safe integer. It is a `bigint`, and every other number is a
 * `number`, so each value has one representation and `===` compares it. `JSON.stringify` and mixed arithmetic throw on
 * a `bigint`, so code that does not expect a large integer fails instead of rounding it.
 */

/** Returns a large integer unchanged, and converts any other to a number. As in Go, one beyond int64 becomes a float. */
export function toJsonNumber(value: bigint): number | bigint {
  const number = Number(value);
  return Number.isSafeInteger(number) || BigInt.asIntN(64, value) !== value ? number : value;
}

/** True for both representations of a JSON number. */
export function isJsonNumber(value: unknown): value is number | bigint {
  return typeof value === 'number' || typeof value === 'bigint';
}

/** The number of digits of 2^53. */
const minDigits = 16;
const longInteger = /(?<=(?:^|[\s:,[])-?)\d{16,}(?![^\s,\]}])/y;
const stringOrLongInteger = /"[^"\\]*(?:\\.[^"\\]*)*"|(?<![\d.eE+-])-?\d{16,}(?![\d.eE])/g;

function isDigitAt(text: string, index: number): boolean {
  const code = text.charCodeAt(index);
  return code >= 0x30 && code <= 0x39;
}

/**
 * Returns false if the JSON text certainly has no large integer. It samples every 16th character, because each run of 16
 * digits includes one of those.
 */
export function mayHaveLargeInteger(text: string): boolean {
  for (let index = minDigits - 1; index < text.length; index += minDigits) {
    if (!isDigitAt(text, index)) continue;
    let start = index;
    while (start > 0 && isDigitAt(text, start - 1)) start--;
    while (index < text.length && isDigitAt(text, index)) index++;
    longInteger.lastIndex = start;
    if (index - start >= minDigits && longInteger.test(text)) return true;
  }
  return false;
}

type Container = Record<string | number, unknown>;

/** Like `JSON.parse`, but returns large integers as bigints. */
export function parseExactJson(text: string): unknown {
  // The length is checked first, because a client could send millions of digits.
  return parseIntegersWith(text, (digits) => (digits.length > 20 ? Number(digits) : toJsonNumber(BigInt(digits))));
}

/** Like `parseExactJson`, for JSON that is not Kubernetes': integers beyond int64 are bigints too. */
export function parseUnboundedJson(text: string): unknown {
  return parseIntegersWith(text, (digits) => (Number.isSafeInteger(Number(digits)) ? Number(digits) : BigInt(digits)));
}

function parseIntegersWith(text: string, parseInteger: (digits: string) => number | bigint): unknown {
  const value: unknown = JSON.parse(text);
  if (!mayHaveLargeInteger(text)) return value;
  // Node 20 does not show a reviver the source text. So a twin of the value is parsed, whose long integers are quoted.
  const quoted = text.replace(stringOrLongInteger, (token) => (token.startsWith('"') ? token : `"${token}"`));
  const root = { value };
  const pending: [Container, Container][] = [[root, { value: JSON.parse(quoted) }]];
  for (const [container, twin] of pending) {
    for (const key of Array.isArray(container) ? container.keys() : Object.keys(container)) {
      const [part, twinPart] = [container[key], twin[key]];
      if (typeof part === 'number' && typeof twinPart === 'string') container[key] = parseInteger(twinPart);
      else if (typeof part === 'object' && part !== null) pending.push([part as Container, twinPart as Container]);
    }
  }
  return root.value;
}

/** Like `JSON.stringify`, but writes bigints as JSON numbers. */
export function stringifyExactJson(
  value: unknown,
  replacer?: (key: string, part: unknown) => unknown,
  indent?: number,
): string {
  try {
    return JSON.stringify(value, replacer, indent);
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
  }
  return stringifyWithTokens(value, (part) => (typeof part === 'bigint' ? String(part) : undefined), replacer, indent);
}

/**
 * The inverse of `parseUnboundedJson`. A number beyond 2^53 is written with an exponent, because its plain digits would be
 * read back as a bigint.
 */
export function stringifyUnboundedJson(value: unknown): string | undefined {
  const text = stringifyExactJson(value) as string | undefined;
  if (text === undefined || !mayHaveLargeInteger(text)) return text;
  return stringifyWithTokens(value, formatUnboundedNumber);
}

/** Returns the JSON of a bigint or of a number beyond 2^53, and otherwise undefined. */
export function formatUnboundedNumber(part: unknown): string | undefined {
  if (typeof part === 'bigint') return String(part);
  const isLarge = typeof part === 'number' && Number.isInteger(part) && !Number.isSafeInteger(part);
  return isLarge ? part.toExponential() : undefined;
}

/** @param formatNumber returns the JSON of a number that `JSON.stringify` must not write, and otherwise undefined */
export function stringifyWithTokens(
  value: unknown,
  formatNumber: (part: unknown) => string | undefined,
  replacer?: (key: string, part: unknown) => unknown,
  indent?: number,
): string {
  // The marker is random, so that no string in the value can imitate it.
  const marker = crypto.getRandomValues(new Uint32Array(4)).join('_');
  const mark = (key: string, given: unknown): unknown => {
    const part = replacer ? replacer(key, given) : given;
    const token = formatNumber(part);
    return token === undefined ? part : `${marker}:${token}`;
  };
  return JSON.stringify(value, mark, indent).replace(new RegExp(`"${marker}:([^"]+)"`, 'g'), '$1');
}
