/** Quotes, escapes and variables in the words of a Dockerfile, which are a subset of a shell's. */
import { setFlagsFromString } from 'node:v8';
import { OperatingError } from '@flotilla/base';

/** The failure of an instruction. The builder adds its location. */
export function instructionError(message: string, cause?: unknown): OperatingError {
  return new OperatingError('INSTRUCTION_FAILED', message, { cause });
}

/** With backtracking, `*a*a*a*a*a*a*b` takes hours, in which not even Ctrl-C is handled. V8 can fall back to linear time. */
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
  /** In a here-document, quotes are ordinary characters. Default: false. */
  readonly isHeredoc?: boolean;
}

/** As much as Linux allows one variable. `ENV A=$A$A` doubles with each line. */
const growthMaxLength = 128 << 10;
const maxNesting = 100;

/** Removes quotes and escapes, and substitutes variables. @throws OperatingError `INSTRUCTION_FAILED` */
export function expandWord(text: string, { variables, escape, isHeredoc = false }: Expansion): string {
  let [at, nesting, growth] = [0, 0, 0];

  const counted = (value: string): string => {
    if ((growth += value.length) > growthMaxLength) throw instructionError('the variables expand to more than 128 KiB');
    return value;
  };

  /** Reads up to one of the characters `ends`, which is not consumed. */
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
