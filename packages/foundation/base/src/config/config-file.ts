/** Reads a config in YAML or JSON, and reports its problems with the file's name and their lines. */
import { type Path, type Problem, type Schema, checkDocument, pathText } from './schema.ts';
import { readTextFile } from '../disk/text-file.ts';
import { OperatingError, errorMessageOf } from '../errors.ts';
import {
  type ScalarRules,
  type YamlDocument,
  type YamlOptions,
  kubernetesScalars,
  parseYaml,
  textScalars,
} from '../yaml/parse.ts';

export interface ConfigSource {
  readonly file: string;
  /** The code of the OperatingError that an invalid config causes. */
  readonly code: string;
  /** Default: `kubernetesScalars`. */
  readonly scalars?: ScalarRules;
}

export interface ConfigDocument {
  /** An empty file yields an empty mapping. */
  readonly value: unknown;
  /** Returns the text of the scalar at a path, such as `0777`, whatever its type is. */
  textAt(path: Path): string | undefined;
  /** Returns a line such as `FILE:3: store.members is missing` for each problem, in the order of the file. */
  describe(problems: readonly Problem[]): readonly string[];
  /** @throws OperatingError if there is a problem */
  refuse(problems: readonly Problem[]): void;
}

/** Returns the option `fail` for text that comes from a file. */
export function failInFile({ file, code }: ConfigSource): NonNullable<YamlOptions['fail']> {
  return (reason, { line }) => new OperatingError(code, `${file}:${line}: ${reason}`);
}

export function readConfig(source: ConfigSource): ConfigDocument {
  let text: string;
  try {
    text = readTextFile(source.file);
  } catch (cause) {
    throw new OperatingError(source.code, `cannot read ${source.file}: ${errorMessageOf(cause)}`, { cause });
  }
  return parseConfig(text, source);
}

export function parseConfig(text: string, source: ConfigSource): ConfigDocument {
  const options = { ...source, fail: failInFile(source) };
  const document = parseYaml(text, options);
  const mergesInOrder = (source.scalars ?? kubernetesScalars) === kubernetesScalars;
  let texts: unknown;
  const describe = (problems: readonly Problem[]): readonly string[] => {
    const lines = problems
      .map((problem) => ({ ...problem, line: lineAt(document, problem.path) }))
      .toSorted((a, b) => a.line - b.line)
      .map(({ path, message, line }) => `${source.file}:${line}: ${pathText(path) || 'the config'} ${message}`);
    return [...new Set(lines)];
  };
  return {
    value: document.value ?? {},
    textAt(path) {
      texts ??= parseYaml(text, { ...options, scalars: textScalars, mergesInOrder }).value;
      const found = path.reduce(childOf, texts);
      return typeof found === 'string' ? found : undefined;
    },
    describe,
    refuse(problems) {
      if (problems.length > 0) throw new OperatingError(source.code, describe(problems).join('\n'));
    },
  };
}

/**
 * Validates the config of a Go program. Like Go, it reads a scalar such as `123456` or `no` as text where the field is a
 * string.
 */
export function checkConfig<T>(config: ConfigDocument, schema: Schema<T>): ReturnType<typeof checkDocument<T>> {
  const typed = checkDocument(schema, config.value);
  const value = structuredClone(config.value);
  const mistyped = typed.problems.filter(({ path }) => /number|boolean/.test(typeof path.reduce(childOf, value)));
  for (const { path } of mistyped.filter(({ path }) => path.length > 0))
    Reflect.set(path.slice(0, -1).reduce(childOf, value) as object, path.at(-1) ?? '', config.textAt(path));
  if (mistyped.length === 0) return typed;
  const checked = checkDocument(schema, value);
  // If the text is invalid too, the first message describes what the user wrote.
  const messages = new Map(mistyped.map((problem) => [pathText(problem.path), problem]));
  return { ...checked, problems: checked.problems.map((problem) => messages.get(pathText(problem.path)) ?? problem) };
}

function childOf(parent: unknown, key: string | number): unknown {
  return typeof parent === 'object' && parent && Object.hasOwn(parent, key) ? Reflect.get(parent, key) : undefined;
}

/** Returns the line of the node at a path, or of its nearest ancestor. */
function lineAt({ value, lineOf }: YamlDocument, path: Path): number {
  let [parent, line] = [value, 1];
  for (const key of path) {
    if (typeof parent !== 'object' || parent === null) break;
    line = lineOf(parent, key) ?? line;
    parent = childOf(parent, key);
  }
  return line;
}
