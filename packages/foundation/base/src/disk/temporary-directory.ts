/** Chooses a directory for temporary files. The one of `$TMPDIR` often ends with the shell that has set it. */
import { accessSync, constants, realpathSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { resolve } from 'node:path';

/** The magic numbers of FAT, exFAT, 9p, CIFS and SMB2, which have neither permissions nor named pipes. */
const foreignFileSystems = new Set([0x4d44, 0x2011bab0, 0x01021997, 0xff534d42, 0xfe534d42]);

/** Returns the absolute path of the system's temporary directory, or of a usual one if that is not usable now. */
export function findTemporaryDirectory(): string {
  return resolve([tmpdir(), '/tmp', '/var/tmp', '/dev/shm'].find(isUsable) ?? tmpdir());
}

function isUsable(directory: string): boolean {
  try {
    accessSync(`${directory}/.`, constants.W_OK | constants.X_OK);
    const { type, blocks, bavail } = statfsSync(directory);
    // The cluster namespaces have a /run of their own.
    const isHidden = `${realpathSync(directory)}/`.startsWith('/run/');
    return !isHidden && !foreignFileSystems.has(type) && (blocks === 0 || bavail > 0);
  } catch {
    // It is missing, read-only, or another user's. The next one may be better.
    return false;
  }
}
