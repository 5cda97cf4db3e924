/** Reads the files that flags name, as text. Errors are collected, so that all can be reported at once. */
import { readFile } from 'node:fs/promises';
import { messageOf } from '@flotilla/base';

export interface FlagFiles {
  readonly problems: string[];
  /**
   * Returns undefined when the flag is not given. Also returns undefined when the file cannot be read, and records that
   * problem.
   */
  read(flag: string, path: string | undefined): Promise<string | undefined>;
}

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
