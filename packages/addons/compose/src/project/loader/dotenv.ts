/**
 * Parses Docker Compose's dialect of `.env` files. The files named by `env_file` and `label_file` use the same format.
 */
import { type Position, type Spend, invalidFileError, valueLength } from './document.ts';
import { type Variables, interpolate } from './interpolation.ts';

const escapes: Readonly<Record<string, string>> = {
  a: '\x07',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
  $: '$$',
  '"': '"',
  '\\': '\\',
};

export interface DotenvFile {
  readonly file: string;
  readonly text: string;
  readonly spend: Spend;
}

/**
 * Parses a `.env` file and adds its variables to `values`. Values that are not single-quoted are interpolated, with
 * names looked up first in `variables` and then in `values`. A name without `=` takes its value from `variables`.
 * @throws OperatingError `COMPOSE_INVALID` if the file is malformed
 */
export function readDotenv({ file, text, spend }: DotenvFile, values: Map<string, string>, variables: Variables): void {
  spend({ file, line: 1, path: [] }, text.length / valueLength);
  const scope = { ...variables, lookup: (name: string) => variables.lookup(name) ?? values.get(name) };
  let offset = 0;
  let line = 1;
  function take(stickyPattern: RegExp): RegExpExecArray | null {
    stickyPattern.lastIndex = offset;
    const match = stickyPattern.exec(text);
    offset += match?.[0].length ?? 0;
    line += match ? match[0].split('\n').length - 1 : 0;
    return match;
  }

  function takeValue(position: Position): string {
    const quote = text[offset];
    if (quote !== '"' && quote !== "'") {
      const [unquoted = ''] = take(/[^\n]*/y)?.[0].split(' #') ?? [];
      return interpolate(unquoted.trimEnd(), position, scope);
    }
    const quoted = take(quote === '"' ? /"([^"\\]*(?:\\[^][^"\\]*)*)"/y : /'([^'\\]*(?:\\[^][^'\\]*)*)'/y)?.[1];
    if (quoted === undefined) throw invalidFileError(position, 'unterminated quoted value');
    if (quote === "'") return quoted.replaceAll("\\'", "'");
    const unescaped = quoted.replace(/\\(0[0-3][0-7]{2}|.)/g, (all, code: string) =>
      code.length > 1 ? String.fromCharCode(Number.parseInt(code, 8)) : (escapes[code] ?? all),
    );
    return interpolate(unescaped, position, scope);
  }

  while (offset < text.length) {
    if (take(/\s+|#[^\n]*/y)) continue;
    const [, name, separator] = take(/(?:export[ \t]+)?([\p{L}\p{N}_.[\]-]+)[ \t\r]*(?:([=:])[ \t]*|(?=\n|$))/uy) ?? [];
    if (name === undefined) throw invalidFileError({ file, line, path: [] }, 'expected NAME=value');
    const position = { file, line, path: [name] };
    const value = separator ? takeValue(position) : variables.lookup(name);
    spend(position, 1 + (value?.length ?? 0) / valueLength);
    if (value !== undefined) values.set(name, value);
  }
}

/**
 * Parses an env file with `format: raw` and adds its variables to `values`. As with `docker run --env-file`, quotes and
 * `$` are literal parts of a value.
 */
export function readRawEnv({ file, text, spend }: DotenvFile, values: Map<string, string>, variables: Variables): void {
  for (const [index, line] of text.split(/\r?\n/).entries()) {
    const [, name, value = variables.lookup(name ?? '')] = /^\s*([^\s#=][^=]*)(?:=(.*))?$/.exec(line) ?? [];
    spend({ file, line: index + 1, path: [] }, 1 + Math.max(line.length, value?.length ?? 0) / valueLength);
    if (name !== undefined && value !== undefined) values.set(name, value);
  }
}
