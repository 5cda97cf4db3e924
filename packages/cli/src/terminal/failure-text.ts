/** Turns an error that ends the command into a sentence. A person never gets a stack trace: the trace of a bug goes to a file. */
import { mkdtempSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { inspect } from 'node:util';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { printableLines } from './text-table.ts';

/** True for an error whose message says enough: one of ours, or a system error, which names the call and the path. */
export function explainsItself(error: unknown): error is Error {
  return error instanceof OperatingError || (error instanceof Error && 'syscall' in error);
}

export function failureText(error: unknown): string {
  if (explainsItself(error) || isApiError(error)) return printableLines(error.message);
  return `${printableLines(errorMessageOf(error))}. This is a bug in Flotilla; ${saveDetails(error)}`;
}

/**
 * Checks the error's name instead of its class, because every process loads this file, and must not load
 * `@flotilla/api` for it.
 */
function isApiError(error: unknown): error is Error {
  return error instanceof Error && error.name === 'ApiError';
}

function saveDetails(error: unknown): string {
  try {
    const file = join(mkdtempSync(join(tmpdir(), 'flotilla-bug-')), 'error.txt');
    writeFileSync(file, `${inspect(error, { depth: 5 })}\n`);
    return `the details for a report are in ${file}`;
  } catch (cause) {
    return `the details could not be saved (${errorMessageOf(cause)})`;
  }
}
