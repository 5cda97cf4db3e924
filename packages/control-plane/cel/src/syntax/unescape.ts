/** Decodes the quotes and escape sequences of CEL string and bytes literals. */

const letters: Readonly<Record<string, string>> = {
  a: '\u0007',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
};
const escapes = /\\(?:[xX]([0-9a-fA-F]{2})|([0-3][0-7]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|(.))/gsu;

/**
 * One piece of a string or bytes literal: plain text, or the numeric code of an escaped byte (`\x41`, `\101`) or
 * character (`\u0041`).
 */
type Piece = string | { readonly code: number; readonly isByte: boolean };

function* piecesOf(token: string): Generator<Piece> {
  const isRaw = /^[rR]/u.test(token);
  const quoted = (isRaw ? token.slice(1) : token).replaceAll(/\r\n?/gu, '\n');
  const quotes = quoted.startsWith('"""') || quoted.startsWith("'''") ? 3 : 1;
  const content = quoted.slice(quotes, -quotes);
  let index = 0;
  for (const match of isRaw ? [] : content.matchAll(escapes)) {
    const [whole, hex, octal, short, long, letter] = match;
    yield content.slice(index, match.index);
    index = match.index + whole.length;
    if (letter !== undefined) yield letters[letter] ?? letter;
    else if (octal !== undefined) yield { code: parseInt(octal, 8), isByte: true };
    else yield { code: parseInt(hex ?? short ?? long ?? '', 16), isByte: hex !== undefined };
  }
  yield content.slice(index);
}

const isCharacter = (code: number): boolean => code <= 0x10ffff && !(code >= 0xd800 && code < 0xe000);

/** Returns the value of a string literal token, or undefined if an escape is not a valid code point. */
export function unescapeString(token: string): string | undefined {
  let text = '';
  for (const piece of piecesOf(token)) {
    if (typeof piece !== 'string' && !isCharacter(piece.code)) return undefined;
    text += typeof piece === 'string' ? piece : String.fromCodePoint(piece.code);
  }
  return text;
}

/**
 * Returns the value of a bytes literal token, with plain text encoded as UTF-8. Returns undefined if the token has a
 * Unicode escape, which bytes literals do not allow.
 */
export function unescapeBytes(token: string): Uint8Array | undefined {
  const parts: Buffer[] = [];
  for (const piece of piecesOf(token)) {
    if (typeof piece !== 'string' && !piece.isByte) return undefined;
    parts.push(typeof piece === 'string' ? Buffer.from(piece) : Buffer.from([piece.code]));
  }
  return Buffer.concat(parts);
}
