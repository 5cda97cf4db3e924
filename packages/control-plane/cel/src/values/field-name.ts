/**
 * Escapes and unescapes field names that CEL cannot use directly because they are reserved words or not identifiers, as
 * in `self.__namespace__` and `self.a__dash__b`.
 */

const words = new Set(
  (
    'true false null in as break const continue else for function if import let loop package namespace return var void ' +
    'while'
  ).split(' '),
);
const signs = new Map([
  ['__', 'underscores'],
  ['.', 'dot'],
  ['-', 'dash'],
  ['/', 'slash'],
]);
const bySign = new Map(Array.from(signs, ([sign, name]) => [name, sign]));

/** Returns the escaped form of a field name for use in CEL, or undefined if the name cannot be escaped. */
export function escapeName(name: string): string | undefined {
  if (!/^[A-Za-z_./-][A-Za-z0-9_./-]*$/u.test(name)) return undefined;
  if (words.has(name)) return `__${name}__`;
  return name.replaceAll(/__|[-./]/gu, (sign) => `__${signs.get(sign)}__`);
}

/**
 * Returns the names by which an expression can access a field. A reserved word works both escaped and unescaped,
 * because it needs no escape after a dot, as in `request.namespace`.
 */
export function namesInExpressions(name: string): readonly string[] {
  const escaped = escapeName(name);
  if (escaped === undefined) return [];
  return words.has(name) ? [escaped, name] : [escaped];
}

/** Returns the original field name for an escaped name, or undefined if `escapeName` could not have produced it. */
export function unescapeName(escaped: string): string | undefined {
  if (!escaped.includes('__')) return escaped;
  const word = escaped.slice(2, -2);
  if (words.has(word) && escaped === `__${word}__`) return word;
  const parts = Array.from(escaped.matchAll(/__([^_]+)__/gu), ([, name = '']) => name);
  if (parts.some((name) => !bySign.has(name))) return undefined;
  return escaped.replaceAll(/__([^_]+)__/gu, (_, name: string) => bySign.get(name) ?? '');
}
