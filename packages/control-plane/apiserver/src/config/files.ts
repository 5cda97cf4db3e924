/** Reads the files that flags refer to. Configuration files are YAML or JSON, and are validated against a schema. */
import { existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { resolve } from 'node:path';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { type Schema, checkDocument, pathText } from '@flotilla/base/schema';
import { decodeText } from '@flotilla/base/text-file';

/**
 * Reads a YAML or JSON configuration file and validates it against a schema.
 * @throws OperatingError `INVALID_OPTIONS`, with the path and all validation errors, if the file is unreadable or
 *   invalid.
 */
export async function readConfiguration<T>(path: string, schema: Schema<T>): Promise<T> {
  if (!existsSync(path))
    throw invalidConfiguration(
      path,
      `there is no file ${resolve(path)}: create it, or remove the flag that refers to it`,
    );
  const { checkConfig, readConfig } = await import('@flotilla/base/config-file');
  const config = readConfig({ file: path, code: 'INVALID_OPTIONS' });
  const { value, problems } = checkConfig(config, schema);
  config.refuse(problems);
  return value;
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
  readonly problems: string[];
  /**
   * Reads the file that a flag names. Returns undefined if the flag is unset, or if the file cannot be read, in which
   * case the error is added to `problems`.
   */
  read(flag: string, path: string | undefined): Promise<string | undefined>;
}

/** Reads the files that flags name, as text. Errors are collected, so that all can be reported at once. */
export function flagFiles(): FlagFiles {
  const problems: string[] = [];
  return {
    problems,
    async read(flag, path) {
      if (path === undefined) return undefined;
      try {
        return decodeText(await readFile(path), path);
      } catch (error) {
        problems.push(`--${flag}: ${errorMessageOf(error)}`);
        return undefined;
      }
    },
  };
}
