/**
 * Tells a state directory from its copies. The file `origin` holds its own inode number and the machine's id: a rename
 * keeps both, while a copy, a restored archive or a move to another file system does not. A file system snapshot keeps
 * both too, so a second line has the file's path at the last start, where a snapshot finds its original.
 */
import { existsSync, readFileSync, realpathSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { readDirectoryId } from './running-file.ts';
import type { StateDirectory } from './state-directory.ts';

const readTrimmedIfExists = (file: string): string => (existsSync(file) ? readFileSync(file, 'utf8').trim() : '');

function identityOf(file: string): string {
  return `${statSync(file, { bigint: true }).ino}@${readTrimmedIfExists('/etc/machine-id')}`;
}

/** False for a directory that was never marked. */
export function isCopy({ origin }: StateDirectory): boolean {
  const [identity, ...lines] = readTrimmedIfExists(origin).split('\n');
  if (identity === '') return false;
  if (identity !== identityOf(origin)) return true;
  const original = lines.join('\n');
  return (
    existsSync(original) && identityOf(original) === identity && readDirectoryId(original) !== readDirectoryId(origin)
  );
}

/** Writes nothing if it is marked already, so a restart needs no free disk space. */
export function markAsOriginal(state: StateDirectory): void {
  const { origin } = state;
  // It may be a hard link to the original's.
  if (isCopy(state)) rmSync(origin);
  writeFileSync(origin, '', { flag: 'a', mode: 0o600 });
  const text = `${identityOf(origin)}\n${realpathSync(origin)}`;
  if (readTrimmedIfExists(origin) !== text) writeFileSync(origin, `${text}\n`);
}
