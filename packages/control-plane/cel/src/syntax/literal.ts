/** Converts the literal tokens of a CEL expression to values. */
import { inInt64, inUint64 } from '../values/number.ts';
import type { Value } from '../values/value.ts';
import type { Token } from './lexer.ts';
import { unescapeBytes, unescapeString } from './unescape.ts';

interface Problem {
  readonly problem: string;
}

const badEscape: Problem = { problem: 'unable to unescape string' };

function parseInteger(text: string, isNegative: boolean): Value | Problem {
  const magnitude = BigInt(text);
  const value = isNegative ? -magnitude : magnitude;
  return inInt64(value) ? value : { problem: 'invalid int literal' };
}

function parseUnsigned(text: string): Value | Problem {
  const value = BigInt(text.slice(0, -1));
  return inUint64(value) ? { kind: 'uint', value } : { problem: 'invalid uint literal' };
}

function parseFloating(text: string, isNegative: boolean): Value | Problem {
  const value = Number(text);
  if (!Number.isFinite(value)) return { problem: 'invalid double literal' };
  return isNegative ? -value : value;
}

export function parseLiteral({ kind, text }: Token, isNegative: boolean): Value | Problem {
  switch (kind) {
    case 'int':
      return parseInteger(text, isNegative);
    case 'uint':
      return parseUnsigned(text);
    case 'float':
      return parseFloating(text, isNegative);
    case 'string':
      return unescapeString(text) ?? badEscape;
    case 'bytes':
      return unescapeBytes(text.slice(1)) ?? badEscape;
    default:
      return text === 'null' ? null : text === 'true';
  }
}
