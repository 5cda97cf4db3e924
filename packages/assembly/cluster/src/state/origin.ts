/**
 * Detects whether a state directory is a copy of another one. The file `origin` contains its own inode number and the
 * machine ID. A rename preserves both, but a copy, a restored archive or a move to another file system does not. A file
 * system snapshot also preserves both, so a second line records the file's path at the last start. A snapshot is
 * detected because the original is still at that path.
 */
import { existsSync, readFileSync, realpathSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { readDirectoryId } from './running-file.ts';
import type { StateDirectory } from './state-directory.ts';

const readTrimmedIfExists = (file: string): string => (existsSync(file) ? readFileSync(file, 'utf8').trim() : '');

function identityOf(file: string): string {
  return `${statSync(file, { bigint: true }).ino}@${readTrimmedIfExists('/etc/machine-id')}`;
}

/**
 * Returns true if the state directory is a copy or snapshot of another one. Returns false if it has never been marked
 * with `markAsOriginal`.
 */
export function isCopy({ origin }: StateDirectory): boolean {
  const [identity, ...lines] = readTrimmedIfExists(origin).split('\n');
  if (identity === '') return false;
  if (identity !== identityOf(origin)) return true;
  const original = lines.join('\n');
  return (
    existsSync(original) && identityOf(original) === identity && readDirectoryId(original) !== readDirectoryId(origin)
  );
}

/**
 * Marks the state directory as an original by writing its `origin` file. Writes nothing if the file is up to date, so
 * that a restart needs no free disk space.
 */
export function markAsOriginal(state: StateDirectory): void {
  const { origin } = state;
  // In a copied state directory, delete the `origin` file instead of overwriting it, because it may be a hard link to
  // the original's.
  if (isCopy(state)) rmSync(origin);
  writeFileSync(origin, '', { flag: 'a', mode: 0o600 });
  const text = `${identityOf(origin)}\n${realpathSync(origin)}`;
  if (readTrimmedIfExists(origin) !== text) writeFileSync(origin, `${text}\n`);
}
