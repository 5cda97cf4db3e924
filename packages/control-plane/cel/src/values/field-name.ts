/** Escapes field names that are reserved words or not identifiers: `self.__namespace__`, `self.a__dash__b`. */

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

/** @returns undefined for a name that cannot be escaped. */
export function escapeName(name: string): string | undefined {
  if (!/^[A-Za-z_./-][A-Za-z0-9_./-]*$/u.test(name)) return undefined;
  if (words.has(name)) return `__${name}__`;
  return name.replaceAll(/__|[-./]/gu, (sign) => `__${signs.get(sign)}__`);
}

/** The names under which a field is accessible. A reserved word needs no escape after a dot: `request.namespace`. */
export function namesInExpressions(name: string): readonly string[] {
  const escaped = escapeName(name);
  if (escaped === undefined) return [];
  return words.has(name) ? [escaped, name] : [escaped];
}

/** @returns undefined for a string that `escapeName` never produces. */
export function unescapeName(escaped: string): string | undefined {
  if (!escaped.includes('__')) return escaped;
  const word = escaped.slice(2, -2);
  if (words.has(word) && escaped === `__${word}__`) return word;
  const parts = Array.from(escaped.matchAll(/__([^_]+)__/gu), ([, name = '']) => name);
  if (parts.some((name) => !bySign.has(name))) return undefined;
  return escaped.replaceAll(/__([^_]+)__/gu, (_, name: string) => bySign.get(name) ?? '');
}
