/**
 * Reads, writes and locks the small JSON files in which a local cluster saves the settings that its user has chosen.
 */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { OperatingError, errorCodeOf, errorMessageOf, systemClock, retry } from '@flotilla/base';
import { type Schema, checkDocument, pathText } from '@flotilla/base/schema';
import { replaceFile } from '@flotilla/base/atomic-file';

/**
 * Reads a JSON file and validates it against a schema. Returns undefined if the file does not exist.
 * @throws OperatingError `STATE_BROKEN` if the file is damaged
 */
export function readRecord<T>(file: string, schema: Schema<T>): T | undefined {
  if (!existsSync(file)) return undefined;
  try {
    const {
      value,
      problems: [problem],
    } = checkDocument(schema, JSON.parse(readFileSync(file, 'utf8')));
    if (problem) throw new Error(`${pathText(problem.path) || 'its content'} ${problem.message}`);
    return value;
  } catch (cause) {
    const text = `${file} is damaged (${errorMessageOf(cause)}): repair or remove it`;
    throw new OperatingError('STATE_BROKEN', text, { cause });
  }
}

export function writeRecord(file: string, record: object): void {
  replaceFile(file, `${JSON.stringify(record, undefined, 2)}\n`, { flush: true });
}

/**
 * Runs `change` while holding the lock file `FILE.lock`, as kubectl does for a kubeconfig.
 * @throws OperatingError `FILE_LOCKED` if the lock cannot be acquired within about 3 s
 */
export async function whileLocked<T>(file: string, change: () => T): Promise<T> {
  const lock = `${file}.lock`;
  const retries = (error: unknown): boolean => errorCodeOf(error) === 'EEXIST';
  const take = (): void => writeFileSync(lock, '', { flag: 'wx' });
  await retry(take, { clock: systemClock, backoff: 30, maxAttempts: 100, retries }).catch((error: unknown) => {
    if (!retries(error)) throw error;
    throw new OperatingError('FILE_LOCKED', `${file} is locked: if no other program is changing it, remove ${lock}`);
  });
  try {
    return change();
  } finally {
    rmSync(lock, { force: true });
  }
}
