/**
 * Splits and expands the words of Dockerfile instructions. Their quotes, escapes and variables are a subset of the
 * shell's.
 */
import { setFlagsFromString } from 'node:v8';
import { OperatingError } from '@flotilla/base';

/**
 * Creates the error for a failed Dockerfile instruction. The builder later adds the instruction's location to the
 * message.
 */
export function instructionError(message: string, cause?: unknown): OperatingError {
  return new OperatingError('INSTRUCTION_FAILED', message, { cause });
}

/**
 * Compiles the regular expression for a wildcard pattern, after enabling V8's fallback to a linear-time engine. With
 * backtracking alone, `*a*a*a*a*a*a*b` can take hours, during which not even Ctrl-C is handled.
 */
export function wildcardRegExp(source: string, flags = ''): RegExp {
  if (!hasLinearFallback) setFlagsFromString('--enable-experimental-regexp-engine-on-excessive-backtracks');
  hasLinearFallback = true;
  return new RegExp(source, `s${flags}`);
}
let hasLinearFallback = false;

/** Splits at whitespace outside quotes. Quotes and escapes stay in the words. */
export function splitWords(text: string, escape: string): readonly string[] {
  const words = [];
  let [word, quote] = ['', ''];
  for (let at = 0; at < text.length; at += 1) {
    const char = text.charAt(at);
    if (quote === '' && /\s/.test(char)) {
      if (word !== '') words.push(word);
      word = '';
      continue;
    }
    word += char;
    if (char === escape && quote !== "'") word += text.charAt(++at);
    else if (char === quote) quote = '';
    else if (quote === '' && (char === '"' || char === "'")) quote = char;
  }
  return word === '' ? words : [...words, word];
}

export interface Expansion {
  readonly variables: ReadonlyMap<string, string>;
  readonly escape: string;
  /** True when expanding the body of a here-document, in which quotes are ordinary characters. Default: false. */
  readonly isHeredoc?: boolean;
}

/**
 * The maximum total length that variables may expand to in one word, which is Linux's limit for one environment
 * variable. Without a limit, repeating `ENV A=$A$A` would double the size with each line.
 */
const growthMaxLength = 128 << 10;
const maxNesting = 100;

/**
 * Expands a Dockerfile word: removes quotes and escapes, and substitutes variables.
 * @throws OperatingError `INSTRUCTION_FAILED` if the word is malformed or expands too much
 */
export function expandWord(text: string, { variables, escape, isHeredoc = false }: Expansion): string {
  let [at, nesting, growth] = [0, 0, 0];

  const counted = (value: string): string => {
    if ((growth += value.length) > growthMaxLength) throw instructionError('the variables expand to more than 128 KiB');
    return value;
  };

  /** Reads and expands text up to the first of the characters in `ends`, which is not consumed. */
  const read = (ends: string, isQuoted: boolean): string => {
    if ((nesting += 1) > maxNesting) throw instructionError('the variables are nested too deeply');
    let result = '';
    while (at < text.length && !ends.includes(text.charAt(at))) {
      const char = text.charAt(at++);
      const escapes = !isQuoted || `$${escape}${ends}`.includes(text.charAt(at));
      if (char === '$') result += variable();
      else if (char === escape && escapes) result += text.charAt(at++);
      else if (!isQuoted && char === '"') result += closed(read('"', true), '"');
      else if (!isQuoted && char === "'") result += closed(take(/[^']*/y), "'");
      else result += char;
    }
    nesting -= 1;
    return result;
  };

  const take = (pattern: RegExp): string => {
    pattern.lastIndex = at;
    const [found = ''] = pattern.exec(text) ?? [];
    at += found.length;
    return found;
  };

  const closed = (content: string, end: string): string => {
    if (text.charAt(at++) !== end) throw instructionError(`missing ${end} in ${text}`);
    return content;
  };

  const variable = (): string => {
    const isBraced = take(/\{/y) !== '';
    const name = take(/\d+|\w+/y);
    const value = variables.get(name);
    if (!isBraced) return name === '' ? '$' : counted(value ?? '');
    const operator = take(/:?[-+?]|##?|%%?|\/\/?/y);
    const operand = read(operator.startsWith('/') ? '/}' : '}', false);
    const replacement = take(/\//y) === '' ? '' : read('}', false);
    if (name === '' || (operator === '' && operand !== '')) throw instructionError(`bad substitution in ${text}`);
    return closed(counted(substitute({ name, value, operator, operand, replacer: () => counted(replacement) })), '}');
  };

  return read('', isHeredoc);
}

interface Substitution {
  readonly name: string;
  readonly value: string | undefined;
  readonly operator: string;
  readonly operand: string;
  readonly replacer: () => string;
}

function substitute({ name, value: given, operator, operand, replacer }: Substitution): string {
  const value = given ?? '';
  const isSet = operator.startsWith(':') ? value !== '' : given !== undefined;
  const pattern = (any: string): string =>
    operand.replace(/[^\w]/g, (char) => ({ '*': any, '?': '.' })[char] ?? `\\${char}`);
  switch (operator.replace(':', '')) {
    case '-':
      return isSet ? value : operand;
    case '+':
      return isSet ? operand : '';
    case '?':
      if (isSet) return value;
      throw instructionError(`${name}: ${operand || 'is not set'}`);
    case '#':
    case '##':
      return value.replace(wildcardRegExp(`^${pattern(operator === '#' ? '.*?' : '.*')}`), '');
    case '%':
    case '%%':
      return value.replace(wildcardRegExp(`^(${operator === '%' ? '.*' : '.*?'})${pattern('.*')}$`), '$1');
    case '/':
    case '//':
      return value.replace(wildcardRegExp(pattern('.*'), operator === '/' ? '' : 'g'), replacer);
    default:
      return value;
  }
}
