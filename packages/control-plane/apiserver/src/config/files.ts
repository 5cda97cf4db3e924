/** Reads the files that flags refer to. Configuration files are YAML or JSON, and are validated against a schema. */
import { resolve } from 'node:path';
import { OperatingError, errorCodeOf, errorMessageOf } from '@flotilla/base';
import { type Schema, checkDocument, pathText } from '@flotilla/base/schema';
import type { FileSource } from './file-source.ts';

/**
 * Reads a YAML or JSON configuration file and validates it against a schema.
 * @throws OperatingError `INVALID_OPTIONS`, with the path and all validation errors, if the file is unreadable or
 *   invalid.
 */
export async function readConfiguration<T>(path: string, schema: Schema<T>, source: FileSource): Promise<T> {
  const { checkConfig, parseConfig } = await import('@flotilla/base/config-file');
  const config = parseConfig(readOrExplain(path, source), { file: path, code: 'INVALID_OPTIONS' });
  const { value, problems } = checkConfig(config, schema);
  config.refuse(problems);
  return value;
}

function readOrExplain(path: string, source: FileSource): string {
  try {
    return source.readText(path);
  } catch (cause) {
    if (errorCodeOf(cause) !== 'ENOENT')
      throw new OperatingError('INVALID_OPTIONS', `cannot read ${path}: ${errorMessageOf(cause)}`, { cause });
    const remedy = 'create it, or remove the flag that refers to it';
    throw invalidConfiguration(path, `there is no file ${resolve(path)}: ${remedy}`);
  }
}

/**
 * Validates a parsed configuration file, or a part of one, against a schema.
 * @throws OperatingError `INVALID_OPTIONS` if the document is invalid.
 */
export function checkedConfiguration<T>(path: string, document: unknown, schema: Schema<T>): T {
  const { value, problems } = checkDocument(schema, document);
  if (problems.length === 0) return value;
  throw invalidConfiguration(path, problems.map((one) => `${pathText(one.path)} ${one.message}`).join('; '));
}

export function invalidConfiguration(path: string, message: string): OperatingError {
  return new OperatingError('INVALID_OPTIONS', `${path}: ${message}`);
}

export interface FlagFiles {
  readonly source: FileSource;
  readonly problems: string[];
  /**
   * Reads the file that a flag names. Returns undefined if the flag is unset, or if the file cannot be read, in which
   * case the error is added to `problems`.
   */
  read(flag: string, path: string | undefined): string | undefined;
}

/** Reads the files that flags name, as text. Errors are collected, so that all can be reported at once. */
export function flagFiles(source: FileSource): FlagFiles {
  const problems: string[] = [];
  return {
    source,
    problems,
    read(flag, path) {
      if (path === undefined) return undefined;
      try {
        return source.readText(path);
      } catch (error) {
        problems.push(`--${flag}: ${errorMessageOf(error)}`);
        return undefined;
      }
    },
  };
}
