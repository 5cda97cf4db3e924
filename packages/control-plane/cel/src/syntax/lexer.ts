/**
 * The CEL lexer, which splits an expression into tokens. Positions are counted in code points, as in error messages.
 */
import type { Issue } from './issue.ts';

export type TokenKind =
  | 'identifier'
  | 'escaped'
  | 'int'
  | 'uint'
  | 'float'
  | 'string'
  | 'bytes'
  /** Operators, brackets, and the keywords `true`, `false`, `null` and `in`. */
  | 'mark'
  | 'end';

export interface Token {
  readonly kind: TokenKind;
  readonly text: string;
  readonly at: number;
}

const words = new Set(['true', 'false', 'null', 'in']);

const escape = String.raw`\\(?:[abfnrtv"'\\?\x60]|[xX][0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|[0-3][0-7]{2})`;
const quoted = [
  String.raw`"""(?:${escape}|[^\\])*?"""`,
  String.raw`'''(?:${escape}|[^\\])*?'''`,
  String.raw`"(?:${escape}|[^\\"\n\r])*"`,
  String.raw`'(?:${escape}|[^\\'\n\r])*'`,
];
const raw = [
  String.raw`[rR]"""[^]*?"""`,
  String.raw`[rR]'''[^]*?'''`,
  String.raw`[rR]"[^"\n\r]*"`,
  String.raw`[rR]'[^'\n\r]*'`,
];
const text = `(?:${[...raw, ...quoted].join('|')})`;

/**
 * The regular expression for each token kind, in the order in which they are tried. Longer forms come before shorter
 * ones.
 */
const patterns: readonly (readonly [TokenKind | 'space', string])[] = [
  ['space', String.raw`[\t \r\n\f]+|//[^\n]*`],
  ['bytes', `[bB]${text}`],
  ['string', text],
  ['float', String.raw`[0-9]+\.[0-9]+(?:[eE][+-]?[0-9]+)?|[0-9]+[eE][+-]?[0-9]+|\.[0-9]+(?:[eE][+-]?[0-9]+)?`],
  ['uint', String.raw`0x[0-9a-fA-F]+[uU]|[0-9]+[uU]`],
  ['int', String.raw`0x[0-9a-fA-F]+|[0-9]+`],
  ['identifier', String.raw`[A-Za-z_][A-Za-z0-9_]*`],
  ['escaped', String.raw`\x60[A-Za-z0-9_.\-/ ]+\x60`],
  ['mark', String.raw`==|!=|<=|>=|&&|\|\||[<>[\]{}().,\-!?:+*/%]`],
];
const token = new RegExp(patterns.map(([, pattern]) => `(${pattern})`).join('|'), 'uy');

const partOfEscape = String.raw`\\(?:[xX][0-9a-fA-F]?|u[0-9a-fA-F]{0,3}|U[0-9a-fA-F]{0,7}|[0-3][0-7]?)?`;
/**
 * Matches the text that the lexer reports and skips when no token matches. The match extends through the first invalid
 * character.
 */
const unreadable = new RegExp(
  String.raw`[bB]?(?:"(?:${escape}|[^\\"\n\r])*|'(?:${escape}|[^\\'\n\r])*)(?:${partOfEscape})?[^]?|[=&|][^]?|[^]`,
  'uy',
);

export interface Tokens {
  /** The tokens of the expression. The last token always has the kind `end`. */
  readonly tokens: readonly Token[];
  readonly issues: readonly Issue[];
}

/** Returns the length of a string in code points. */
function lengthOf(part: string): number {
  let length = part.length;
  for (let i = 1; i < part.length; i++) {
    if (part.charCodeAt(i) >> 10 === 0x37 && part.charCodeAt(i - 1) >> 10 === 0x36) length--;
  }
  return length;
}

export function tokenize(source: string): Tokens {
  const tokens: Token[] = [];
  const issues: Issue[] = [];
  let at = 0;
  for (let index = 0; index < source.length;) {
    token.lastIndex = index;
    const match = token.exec(source);
    unreadable.lastIndex = index;
    const found = (match ?? unreadable.exec(source))?.[0] ?? source.slice(index);
    const kind = match ? patterns[match.slice(1).findIndex((group) => group !== undefined)]?.[0] : undefined;
    if (kind === undefined) issues.push({ at, message: `Syntax error: token recognition error at: '${found}'` });
    else if (kind !== 'space') tokens.push({ kind: words.has(found) ? 'mark' : kind, text: found, at });
    index += found.length;
    at += lengthOf(found);
  }
  return { tokens: [...tokens, { kind: 'end', text: '<EOF>', at }], issues };
}
