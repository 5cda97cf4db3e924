/**
 * Helps tests run the cluster as an unprivileged user when the test itself runs as root. Most people run Flotilla that
 * way, and it exposes code that accidentally needs root.
 */
import { spawnSync } from 'node:child_process';
import { chownSync, chmodSync } from 'node:fs';

export interface RunAs {
  readonly uid?: number;
  readonly gid?: number;
}

const nobody = 65_534;

/**
 * Returns the `spawn` options for running as the user `uid` (default: `nobody`). Returns no options, which means the
 * current user, if the test is not running as root or if that user cannot read `command`.
 * @throws Error if the test runs as root during a release check and cannot switch to that user, because a release must
 *   be tested without root
 */
export function unprivilegedUser(command: string, uid = nobody): RunAs {
  if (process.getuid?.() !== 0) return {};
  const user = { uid, gid: uid };
  const tried = spawnSync(process.execPath, ['--check', command], { ...user, stdio: 'ignore' });
  if (tried.status === 0) return user;
  if (process.env['INSTALLED_PROJECT'] === undefined) return {};
  throw new Error(
    `the user ${uid} cannot run ${process.execPath}: move the clone to a directory that all users can read`,
  );
}

/** Makes a directory private (mode 0700), and makes the given user its owner. */
export function give(directory: string, { uid, gid }: RunAs): void {
  chmodSync(directory, 0o700);
  if (uid !== undefined && gid !== undefined) chownSync(directory, uid, gid);
}
