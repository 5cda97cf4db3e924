/**
 * Parses command-line options. Each program declares one typed table of options, from which its flags, environment
 * variables, defaults, help text and docs are all derived. All errors in a command line are reported together.
 */
import { OperatingError } from '../errors.ts';

interface OptionBase {
  /** The one-line description that the help text shows. */
  readonly help: string;
  /** The name that represents the value in the help text, such as `FILE`. */
  readonly placeholder?: string;
}

interface StringOption extends OptionBase {
  readonly kind: 'string';
  readonly default?: string;
  /** Validates a value: returns an error message, or undefined. */
  readonly check?: (value: string) => string | undefined;
}

interface IntegerOption extends OptionBase {
  readonly kind: 'integer';
  readonly default?: number;
  readonly min?: number;
  readonly max?: number;
}

interface BooleanOption extends OptionBase {
  readonly kind: 'boolean';
  readonly default?: boolean;
}

/** A comma-separated list. If the flag is repeated, the lists are concatenated. */
interface ListOption extends OptionBase {
  readonly kind: 'list';
  /** If true, each occurrence of the flag is a single entry that is not split at commas. */
  readonly keepsCommas?: boolean;
  /**
   * If true, a user's values are appended to the list that Flotilla generates for this option when it configures the
   * component. By default they replace that list.
   */
  readonly addsToPlan?: boolean;
  readonly default?: readonly string[];
}

export type Option = StringOption | IntegerOption | BooleanOption | ListOption;

/** A program's options, keyed by flag name without the leading dashes. */
export type OptionTable = Readonly<Record<string, Option>>;

type ValueOf<O extends Option> = O extends StringOption
  ? string
  : O extends IntegerOption
    ? number
    : O extends BooleanOption
      ? boolean
      : readonly string[];

/** Parsed values. An option without a default may be undefined. */
export type OptionValues<T extends OptionTable> = {
  readonly [K in keyof T]: T[K] extends { default: unknown } ? ValueOf<T[K]> : ValueOf<T[K]> | undefined;
};

interface ParseInput {
  readonly argv: readonly string[];
  /**
   * The environment variables. For example, the option `data-dir` is read from `${envPrefix}DATA_DIR`. A flag overrides
   * the variable, and an empty variable counts as unset.
   */
  readonly env: Readonly<Record<string, string | undefined>>;
  /** The prefix of the environment variables, such as `ETCD_`. If it is omitted, the environment is not read. */
  readonly envPrefix?: string;
}

/** Returns the name of the environment variable for an option, such as `ETCD_DATA_DIR` for `data-dir`. */
export function environmentName(prefix: string, name: string): string {
  return prefix + name.replaceAll('-', '_').toUpperCase();
}

/**
 * Parses options from command-line flags and environment variables. The accepted forms are `--name value`,
 * `--name=value`, `--flag` and `--flag=false`, also with a single dash. Only a list option may be repeated with
 * different values.
 * @throws OperatingError `INVALID_OPTIONS` if any option is invalid; the message lists every problem
 */
export function parseOptions<T extends OptionTable>(table: T, input: ParseInput): OptionValues<T> {
  const problems: string[] = [];
  const raw = new Map<string, readonly string[]>();
  if (input.envPrefix !== undefined) {
    for (const name of Object.keys(table)) {
      const value = input.env[environmentName(input.envPrefix, name)];
      if (value !== undefined && value !== '') raw.set(name, [value]);
    }
  }
  for (const [name, texts] of readFlags(table, input.argv, problems)) raw.set(name, texts);

  const values: Record<string, unknown> = {};
  for (const [name, option] of Object.entries(table)) {
    const texts = raw.get(name);
    const value = texts === undefined ? option.default : parseValue(name, option, texts, problems);
    if (value !== undefined) values[name] = value;
  }
  if (problems.length > 0) throw new OperatingError('INVALID_OPTIONS', problems.join('\n'));
  return values as OptionValues<T>;
}

/** Returns the distinct unparsed values of each flag, in command-line order. Errors are appended to `problems`. */
function readFlags(table: OptionTable, argv: readonly string[], problems: string[]): Map<string, readonly string[]> {
  const given = new Map<string, readonly string[]>();
  const give = (name: string, text: string): void => {
    given.set(name, [...new Set(given.get(name)).add(text)]);
  };
  for (let i = 0; i < argv.length; i++) {
    const argument = argv[i] ?? '';
    const match = /^--?([^=-][^=]*)(?:=(.*))?$/s.exec(argument);
    const name = match?.[1];
    if (name === undefined) {
      problems.push(`unexpected argument "${argument}"`);
      continue;
    }
    const option = table[name];
    if (!option) {
      problems.push(`unknown flag --${name}`);
      continue;
    }
    const attached = match?.[2];
    if (attached !== undefined) give(name, attached);
    else if (option.kind === 'boolean') give(name, 'true');
    else if (i + 1 < argv.length) give(name, argv[++i] ?? '');
    else problems.push(`flag --${name} needs a value`);
  }
  return given;
}

function parseValue(name: string, option: Option, texts: readonly string[], problems: string[]): unknown {
  const [text = ''] = texts;
  if (texts.length > 1 && option.kind !== 'list')
    problems.push(`--${name} takes one value, but is given twice with different values`);
  switch (option.kind) {
    case 'string': {
      const problem = option.check?.(text);
      if (problem !== undefined) problems.push(`--${name}: ${problem}`);
      return text;
    }
    case 'integer': {
      const value = Number(text);
      const { min = Number.MIN_SAFE_INTEGER, max = Number.MAX_SAFE_INTEGER } = option;
      if (!Number.isSafeInteger(value) || text.trim() === '' || value < min || value > max) {
        problems.push(`--${name}: "${text}" is not a whole number${boundsText(option)}`);
      }
      return value;
    }
    case 'boolean': {
      const value = parseBoolean(text);
      if (value === undefined) problems.push(`--${name}: "${text}" is neither true nor false`);
      return value;
    }
    case 'list':
      return option.keepsCommas ? texts : texts.flatMap(entriesOf);
  }
}

/** Parses a boolean in any spelling that Go's flags accept. Returns undefined for other text. */
export function parseBoolean(text: string): boolean | undefined {
  if (/^(1|t|T|true|True|TRUE)$/.test(text)) return true;
  return /^(0|f|F|false|False|FALSE)$/.test(text) ? false : undefined;
}

function entriesOf(list: string): readonly string[] {
  return list === '' ? [] : list.split(',').map((part) => part.trim());
}

function boundsText({ min, max }: IntegerOption): string {
  if (min !== undefined && max !== undefined) return ` from ${min} to ${max}`;
  if (min !== undefined) return ` of at least ${min}`;
  return max === undefined ? '' : ` of at most ${max}`;
}

/** Formats the help text for an option table, with one line for each option. */
export function describeOptions(table: OptionTable, envPrefix?: string): string {
  const rows = Object.entries(table).map(([name, option]) => {
    const value = option.kind === 'boolean' ? '' : ` ${option.placeholder ?? option.kind.toUpperCase()}`;
    const shown = Array.isArray(option.default) ? option.default.join(',') : String(option.default);
    const fallback = option.default === undefined || shown === '' ? '' : ` (default ${shown})`;
    const env = envPrefix === undefined ? '' : ` [${environmentName(envPrefix, name)}]`;
    return { flag: `  --${name}${value}`, help: `${option.help}${fallback}${env}` };
  });
  const width = Math.max(...rows.map((row) => row.flag.length)) + 2;
  return rows.map((row) => row.flag.padEnd(width) + row.help).join('\n') + '\n';
}
