/**
 * Parses the formatting clauses (such as `%d`) of a CEL format string, and builds the error for an argument of the
 * wrong type.
 */

const kinds = {
  s: 'string clause can only be used on strings, bools, bytes, ints, doubles, maps, lists, types, durations, and timestamps',
  d: 'decimal clause can only be used on integers',
  f: 'fixed-point clause can only be used on doubles',
  e: 'scientific clause can only be used on doubles',
  b: 'only integers and bools can be formatted as binary',
  x: 'only integers, byte buffers, and strings can be formatted as hex',
  X: 'only integers, byte buffers, and strings can be formatted as hex',
  o: 'octal clause can only be used on integers',
} as const;
type Letter = keyof typeof kinds;

export interface Clause {
  readonly letter: Letter;
  /** Number of decimal places. */
  readonly precision: number;
}

const isLetter = (text: string): text is Letter => Object.hasOwn(kinds, text);
const defaultPrecision = 6;

/** One piece of a parsed format string: literal text, a formatting clause, or a syntax error. */
export type Piece = string | Clause | { readonly problem: string };

export function* splitFormatString(text: string): Generator<Piece> {
  let index = 0;
  for (const match of text.matchAll(/%(?:%|(?:\.(\d*))?(.?))/gsu)) {
    const [whole, precision, letter = ''] = match;
    yield text.slice(index, match.index);
    index = match.index + whole.length;
    if (whole === '%%') yield '%';
    else if (precision === undefined && letter === '') yield { problem: 'unexpected end of string' };
    else if (!isLetter(letter))
      yield { problem: `could not parse formatting clause: unrecognized formatting clause "${letter}"` };
    else yield { letter, precision: precision === undefined ? defaultPrecision : Number(precision) };
  }
  yield text.slice(index);
}

export function wrongType(letter: Letter, typeName: string): string {
  return `error during formatting: ${kinds[letter]}, was given ${typeName}`;
}
