/**
 * Checks the owner of a state directory. `up` trusts the files there: a CA that another user has prepared would let that user in wherever
 * the cluster asks for a certificate, and keys that others can read give the cluster away.
 */
import { lstatSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { OperatingError } from '@flotilla/base';

const othersWrite = 0o002;
/** In a directory with this bit only its owner can replace an entry, as in /tmp. */
const sticky = 0o1000;
const othersAccess = 0o077;

/**
 * @param root the cluster's directory
 * @param trusted the directories in it whose files are all trusted
 * @throws OperatingError `STATE_NOT_OURS`
 */
export function checkOwnDirectory(root: string, trusted: readonly string[]): void {
  // Where there are no owners, there is nothing to check.
  if (!process.getuid) return;
  const base = dirname(root);
  // If the base is a link, the owners of the link and of its target can both replace the cluster's directory.
  for (const path of [base, realpathSync(base)]) if (lstatSync(path).uid !== 0) checkOwner(path);
  const { mode } = statSync(base);
  if ((mode & othersWrite) !== 0 && (mode & sticky) === 0) throw tooOpen(base, 'o-w');
  for (const directory of [root, ...trusted]) {
    checkOwner(directory);
    if ((statSync(directory).mode & othersAccess) !== 0) throw tooOpen(directory, 'go-rwx');
    for (const name of readdirSync(directory)) checkOwner(join(directory, name));
  }
}

/** Says why another user may have made the file. Undefined when the file belongs to this user. */
export function ownerProblem(path: string): string | undefined {
  // Check a link itself, not its target: the link's owner has chosen the target.
  const found = lstatSync(path, { throwIfNoEntry: false });
  // A file that has gone meanwhile was being replaced.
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
  const text = `${path} is open to other users: if nobody has changed anything there, \`chmod ${change} ${path}\`, else remove it`;
  return new OperatingError('STATE_NOT_OURS', text);
}
