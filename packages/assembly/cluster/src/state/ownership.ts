/**
 * Checks the ownership and permissions of a state directory, because `up` trusts the files in it. A CA planted by
 * another user would let that user authenticate to every component, and keys that others can read would give them
 * control of the cluster.
 */
import { lstatSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { OperatingError, shellWord } from '@flotilla/base';

const othersWrite = 0o002;
/** The sticky bit. In a directory with this bit, such as /tmp, an entry can be replaced only by its owner. */
const sticky = 0o1000;
const othersAccess = 0o077;

/**
 * Checks that a cluster's state directory belongs to the current user, and that other users can neither access nor
 * replace it.
 * @param root the cluster's state directory
 * @param trusted its subdirectories whose files are all trusted, and must therefore be checked too
 * @throws OperatingError `STATE_NOT_OURS` if a check fails
 */
export function checkOwnDirectory(root: string, trusted: readonly string[]): void {
  // A platform without user IDs, such as Windows, has no file owners to check.
  if (!process.getuid) return;
  const base = dirname(root);
  // If the parent directory is a symlink, check both the link and its target, because either owner could replace the
  // cluster's directory.
  for (const path of [base, realpathSync(base)]) if (lstatSync(path).uid !== 0) checkOwner(path);
  const { mode } = statSync(base);
  if ((mode & othersWrite) !== 0 && (mode & sticky) === 0) throw tooOpen(base, 'o-w');
  for (const directory of [root, ...trusted]) {
    checkOwner(directory);
    if ((statSync(directory).mode & othersAccess) !== 0) throw tooOpen(directory, 'go-rwx');
    for (const name of readdirSync(directory)) checkOwner(join(directory, name));
  }
}

/** Returns a message such as `belongs to user 1001` if another user owns the file, and undefined otherwise. */
export function ownerProblem(path: string): string | undefined {
  // Check a link itself, not its target: the link's owner has chosen the target.
  const found = lstatSync(path, { throwIfNoEntry: false });
  // A missing file is not a problem: it was being replaced and has disappeared since the directory was listed.
  if (!found || !process.getuid || found.uid === process.getuid()) return undefined;
  return `belongs to user ${found.uid}`;
}

function checkOwner(path: string): void {
  const problem = ownerProblem(path);
  if (problem !== undefined) throw notOurs(path, problem);
}

function notOurs(path: string, why: string): OperatingError {
  const text = `${path} ${why}, and whoever prepared it could get into the cluster: remove it, or choose another --state-dir`;
  return new OperatingError('STATE_NOT_OURS', text);
}

function tooOpen(path: string, change: string): OperatingError {
  const text = `${path} is open to other users: if nobody has changed anything there, \`chmod ${shellWord(change)} ${shellWord(path)}\`, else remove it`;
  return new OperatingError('STATE_NOT_OURS', text);
}
