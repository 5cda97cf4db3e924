/**
 * Formats the error that ends a command as a message for the user. A stack trace is never printed: for an unexpected
 * error, it is saved to a file.
 */
/* oxlint-disable mechanisms/no-error-text -- only adds advice to Node's text, which may come from another process */
import { existsSync, mkdtempSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { inspect } from 'node:util';
import { errorMessageOf, explainSystemError, explainsItself, printableLines, shellWord } from '@flotilla/base';

export function failureText(error: unknown): string {
  if (isApiError(error)) return printableLines(error.message);
  if (explainsItself(error)) return printableLines(explainOwner(explainSystemError(error.message)));
  return `${printableLines(errorMessageOf(error))}. This is a bug in Flotilla; ${saveDetails(error)}`;
}

/**
 * Adds the path's owner to an EACCES error message. The usual cause is that an earlier command with `sudo` created the
 * path in the user's home directory.
 */
function explainOwner(message: string): string {
  let [, path] = /\bEACCES: permission denied, \w+ '(\/[^']*)'/.exec(message) ?? [];
  if (path === undefined || message.includes(' belongs to ')) return message;
  while (!existsSync(path)) path = dirname(path);
  const { uid } = statSync(path);
  if (uid === process.getuid?.()) return message;
  const isInHome = path.startsWith(`${process.env['HOME']}/`);
  const remedy =
    uid === 0 && isInHome
      ? `, perhaps after a command with sudo: \`sudo chown $USER ${shellWord(path)}\` gives it back`
      : '';
  return `${message}; ${path} belongs to ${uid === 0 ? 'root' : `user ${uid}`}${remedy}`;
}

/**
 * Returns true for an ApiError. It checks the error's name instead of its class, because every process loads this file,
 * and importing the class would load `@flotilla/api`.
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
