/**
 * Generates object names from `generateName` plus five random characters, like `util/rand` in apimachinery, and encodes
 * hashes in the same alphabet.
 */

/** The characters used in generated names. Vowels and look-alike digits are left out, so that no name spells a word. */
export const nameAlphabet = 'bcdfghjklmnpqrstvwxz2456789';

const suffixLength = 5;
const maxPrefixLength = 63 - suffixLength;

/**
 * Appends five random characters to `prefix`. The prefix is truncated so that the name fits in a 63-character label.
 * @param random returns a number in [0, 1), like `Math.random`.
 */
export function generatedName(prefix: string, random: () => number): string {
  const letters = Array.from({ length: suffixLength }, () =>
    nameAlphabet.charAt(Math.floor(random() * nameAlphabet.length)),
  );
  return `${prefix.slice(0, maxPrefixLength)}${letters.join('')}`;
}

/** Maps each digit of a decimal hash to a character of `nameAlphabet`, for use in an object name. */
export function safeEncoded(digits: string): string {
  return Array.from(digits, (char) => nameAlphabet.charAt((char.codePointAt(0) ?? 0) % nameAlphabet.length)).join('');
}
