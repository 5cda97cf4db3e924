/** Turns an error that ends the command into a sentence. A person never gets a stack trace: the trace of a bug goes to a file. */
import { existsSync, mkdtempSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { inspect } from 'node:util';
import { OperatingError, errorMessageOf, explainSystemError } from '@flotilla/base';
import { printableLines } from './text-table.ts';

/** True for an error whose message says enough: one of ours, or a system error, which names the call and the path. */
export function explainsItself(error: unknown): error is Error {
  return error instanceof OperatingError || (error instanceof Error && 'syscall' in error);
}

export function failureText(error: unknown): string {
  if (isApiError(error)) return printableLines(error.message);
  if (explainsItself(error)) return printableLines(explainOwner(explainSystemError(error.message)));
  return `${printableLines(errorMessageOf(error))}. This is a bug in Flotilla; ${saveDetails(error)}`;
}

/** Names the owner of a path to which access was denied. Mostly an earlier command with `sudo` has created it in the user's home. */
function explainOwner(message: string): string {
  let [, path] = /\bEACCES: permission denied, \w+ '(\/[^']*)'/.exec(message) ?? [];
  if (path === undefined || message.includes(' belongs to ')) return message;
  while (!existsSync(path)) path = dirname(path);
  const { uid } = statSync(path);
  if (uid === process.getuid?.()) return message;
  const isInHome = path.startsWith(`${process.env['HOME']}/`);
  const remedy =
    uid === 0 && isInHome ? `, perhaps after a command with sudo: \`sudo chown $USER ${path}\` gives it back` : '';
  return `${message}; ${path} belongs to ${uid === 0 ? 'root' : `user ${uid}`}${remedy}`;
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
