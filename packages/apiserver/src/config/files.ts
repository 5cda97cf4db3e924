/** Reads the files of configuration that flags name: YAML or JSON, checked against a schema. */
import { readFile } from 'node:fs/promises';
import { resolve } from 'node:path';
import { OperatingError, codeOf, messageOf } from '@flotilla/base';
import { type Problem, type Schema, pathText } from '@flotilla/base/schema';
import { parse } from 'yaml';

/** @throws OperatingError `INVALID_OPTIONS`, naming the file and all that is wrong with it. */
export async function readConfiguration<T>(path: string, schema: Schema<T>): Promise<T> {
  let document: unknown;
  try {
    document = parse(await readFile(path, 'utf8'));
  } catch (error) {
    throw invalidConfiguration(
      path,
      codeOf(error) === 'ENOENT'
        ? `there is no file ${resolve(path)}: write it, or take its flag away`
        : messageOf(error),
    );
  }
  return checkedConfiguration(path, document, schema);
}

/** A part of such a file, or all of it. @throws OperatingError `INVALID_OPTIONS` */
export function checkedConfiguration<T>(path: string, document: unknown, schema: Schema<T>): T {
  const problems: Problem[] = [];
  const configuration = schema(document, [], (at, message) => problems.push({ path: at, message }));
  if (problems.length === 0) return configuration;
  throw invalidConfiguration(path, problems.map((one) => `${pathText(one.path)} ${one.message}`).join('; '));
}

export function invalidConfiguration(path: string, message: string): OperatingError {
  return new OperatingError('INVALID_OPTIONS', `${path}: ${message}`);
}

export interface FlagFiles {
  readonly problems: string[];
  /**
   * Returns undefined when the flag is not given. Also returns undefined when the file cannot be read, and records that
   * problem.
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
        return await readFile(path, 'utf8');
      } catch (error) {
        problems.push(`--${flag}: ${messageOf(error)}`);
        return undefined;
      }
    },
  };
}
