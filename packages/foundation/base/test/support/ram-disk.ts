/**
 * Creates temporary directories on a RAM disk, for tests that must not depend on the speed of the machine's disk.
 *
 * Test files run concurrently and share that disk, so one file's large writes can delay another file's syncs.
 * A Raft cluster rightly reacts to a long delay by changing its leader, which fails the writes in flight.
 */
import { existsSync, mkdtempSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const ramDisk = '/dev/shm';
/** The free space that the RAM disk must have. Each real etcd member preallocates its log, and several clusters run at once. */
const minFreeBytes = 2 * 1024 ** 3;

/**
 * Creates a directory whose name starts with `prefix`, and returns its path. The caller must remove it. If the machine
 * has no RAM disk (macOS) or only a small one (most containers), the usual directory for temporary files is used.
 */
export function makeRamDirectory(prefix: string): string {
  return mkdtempSync(join(hasRoomInMemory() ? ramDisk : tmpdir(), prefix));
}

function hasRoomInMemory(): boolean {
  if (!existsSync(ramDisk)) return false;
  const { bavail, bsize } = statfsSync(ramDisk);
  return bavail * bsize >= minFreeBytes;
}
