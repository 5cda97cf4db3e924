/**
 * Tells a state directory from its copies. The file `origin` holds its own inode number and the machine's id: a rename
 * keeps both, while a copy, a restored archive or a move to another file system does not. A file system snapshot keeps
 * both too, so a second line has the file's path at the last start, where a snapshot finds its original.
 */
import { existsSync, readFileSync, readdirSync, realpathSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Clock, OperatingError, sleep } from '@flotilla/base';
import { removeTree } from '@flotilla/linux';
import { directoryIdOf, shellQuote } from './running-file.ts';
import type { StateDirectory } from './state-directory.ts';

const textOf = (file: string): string => (existsSync(file) ? readFileSync(file, 'utf8').trim() : '');

function identityOf(file: string): string {
  return `${statSync(file, { bigint: true }).ino}@${textOf('/etc/machine-id')}`;
}

/** False for a directory that was never marked. */
export function isCopy({ origin }: StateDirectory): boolean {
  const [identity, ...lines] = textOf(origin).split('\n');
  if (identity === '') return false;
  if (identity !== identityOf(origin)) return true;
  const original = lines.join('\n');
  return existsSync(original) && identityOf(original) === identity && directoryIdOf(original) !== directoryIdOf(origin);
}

/** Writes nothing if it is marked already, so a restart needs no free disk space. */
export function markAsOriginal(state: StateDirectory): void {
  const { origin } = state;
  // It may be a hard link to the original's.
  if (isCopy(state)) rmSync(origin);
  writeFileSync(origin, '', { flag: 'a', mode: 0o600 });
  const text = `${identityOf(origin)}\n${realpathSync(origin)}`;
  if (textOf(origin) !== text) writeFileSync(origin, `${text}\n`);
}

const moveCheckPeriodMs = 1000;

/**
 * Running components hold absolute paths: after a move they would write to the old place, and find no volumes there.
 * Resolves when the signal is aborted. @throws OperatingError `STATE_MOVED`
 */
export async function failWhenMoved(state: StateDirectory, clock: Clock, signal: AbortSignal): Promise<void> {
  const directoryId = directoryIdOf(state.origin);
  while (!signal.aborted) {
    if (!existsSync(state.origin) || directoryIdOf(state.origin) !== directoryId) {
      const text = `${state.root} was moved or removed, so its cluster has stopped: \`flotilla up\` starts it in its new place`;
      throw new OperatingError('STATE_MOVED', text);
    }
    await sleep(clock, moveCheckPeriodMs, signal);
  }
}

/** Removes the records by which a copy would adopt or kill the pods of its original. */
export async function disownPods(state: StateDirectory): Promise<void> {
  rmSync(state.keptNamespaces, { force: true });
  const nodes = state.node('');
  for (const name of existsSync(nodes) ? readdirSync(nodes) : []) await removeTree(join(nodes, name, 'runtime'));
}

/** Two members with one id could both vote, and an old copy lacks writes that its member has acknowledged. @throws OperatingError `STATE_COPIED` */
export function refuseCopyOfHost(state: StateDirectory): void {
  if (!isCopy(state)) return;
  throw new OperatingError(
    'STATE_COPIED',
    `${state.root} is a copy of a machine's state, and two machines with one identity would damage their cluster: remove it, and use \`flotilla join\`. ` +
      `If it was moved here and the original has not run since, \`rm ${shellQuote(state.origin)}\` accepts it`,
  );
}
