/** Quotes, escapes and variables in the words of a Dockerfile, which are a subset of a shell's. */
import { OperatingError } from '@flotilla/base';

/** The failure of an instruction. The builder adds its location. */
export function invalid(message: string, cause?: unknown): OperatingError {
  return new OperatingError('INSTRUCTION_FAILED', message, { cause });
}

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
  /** In a here-document, quotes are ordinary characters. Default: false. */
  readonly isHeredoc?: boolean;
}

/** Removes quotes and escapes, and substitutes variables. @throws OperatingError `INSTRUCTION_FAILED` */
export function expandWord(text: string, { variables, escape, isHeredoc = false }: Expansion): string {
  let at = 0;

  /** Reads up to one of the characters `ends`, which is not consumed. */
  const read = (ends: string, isQuoted: boolean): string => {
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
    return result;
  };

  const take = (pattern: RegExp): string => {
    pattern.lastIndex = at;
    const [found = ''] = pattern.exec(text) ?? [];
    at += found.length;
    return found;
  };

  const closed = (content: string, end: string): string => {
    if (text.charAt(at++) !== end) throw invalid(`missing ${end} in ${text}`);
    return content;
  };

  const variable = (): string => {
    const isBraced = take(/\{/y) !== '';
    const name = take(/\d+|\w+/y);
    const value = variables.get(name);
    if (!isBraced) return name === '' ? '$' : (value ?? '');
    const operator = take(/:?[-+?]|##?|%%?|\/\/?/y);
    const operand = read(operator.startsWith('/') ? '/}' : '}', false);
    const replacement = take(/\//y) === '' ? '' : read('}', false);
    if (name === '' || (operator === '' && operand !== '')) throw invalid(`bad substitution in ${text}`);
    return closed(substitute({ name, value, operator, operand, replacement }), '}');
  };

  return read('', isHeredoc);
}

interface Substitution {
  readonly name: string;
  readonly value: string | undefined;
  readonly operator: string;
  readonly operand: string;
  readonly replacement: string;
}

function substitute({ name, value: given, operator, operand, replacement }: Substitution): string {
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
      throw invalid(`${name}: ${operand || 'is not set'}`);
    case '#':
    case '##':
      return value.replace(new RegExp(`^${pattern(operator === '#' ? '.*?' : '.*')}`, 's'), '');
    case '%':
    case '%%':
      return value.replace(new RegExp(`^(${operator === '%' ? '.*' : '.*?'})${pattern('.*')}$`, 's'), '$1');
    case '/':
    case '//':
      return value.replace(new RegExp(pattern('.*'), operator === '/' ? 's' : 'gs'), () => replacement);
    default:
      return value;
  }
}
