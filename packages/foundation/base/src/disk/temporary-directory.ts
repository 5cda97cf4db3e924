/**
 * Chooses a usable directory for temporary files. `$TMPDIR` cannot simply be trusted, because its directory is often
 * deleted when the shell that set it exits.
 */
import { accessSync, constants, realpathSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { resolve } from 'node:path';

/**
 * The statfs magic numbers of FAT, exFAT, 9p, CIFS and SMB2. These file systems are avoided because they support
 * neither permissions nor named pipes.
 */
const foreignFileSystems = new Set([0x4d44, 0x2011bab0, 0x01021997, 0xff534d42, 0xfe534d42]);

/**
 * Returns the absolute path of the system's temporary directory. If that is unusable, it falls back to /tmp, /var/tmp
 * or /dev/shm.
 */
export function findTemporaryDirectory(): string {
  return resolve([tmpdir(), '/tmp', '/var/tmp', '/dev/shm'].find(isUsable) ?? tmpdir());
}

function isUsable(directory: string): boolean {
  try {
    accessSync(`${directory}/.`, constants.W_OK | constants.X_OK);
    const { type, blocks, bavail } = statfsSync(directory);
    // A directory under /run would be invisible inside a local cluster's mount namespace, which has a separate /run.
    const isHidden = `${realpathSync(directory)}/`.startsWith('/run/');
    return !isHidden && !foreignFileSystems.has(type) && (blocks === 0 || bavail > 0);
  } catch {
    // The directory is missing, read-only or not accessible to this user, so the caller tries the next candidate.
    return false;
  }
}
