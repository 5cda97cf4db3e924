/**
 * Allocates host uids and gids to pods with `hostUsers: false`. Each pod gets an exclusive range of 65,536 IDs, and
 * keeps it as long as the pod's directory exists.
 *
 * A claim on a range is a symlink from the range's number to the pod's directory. So the claim ends when the pod is
 * removed, and nodes on the same machine can share one claims directory. A range can be reused immediately, because all
 * mounts are idmapped and so no file is owned by these IDs.
 */
import { randomInt } from 'node:crypto';
import { existsSync, mkdirSync, readlinkSync, realpathSync, rmSync, symlinkSync, lstatSync } from 'node:fs';
import { join, relative } from 'node:path';
import { OperatingError, errorCodeOf } from '@flotilla/base';
import type { UserNamespaceOption } from '@flotilla/cri';

const idsPerPod = 65_536;
/**
 * The first host ID that is allocated to pods. Neither useradd (for subordinate IDs) nor systemd (for containers)
 * allocates IDs between this value and 0x7ffdffff.
 */
const firstId = 0x7000_0000;
const rangeCount = 4094;

interface RangePlaces {
  readonly claimsDirectory: string;
  readonly podDirectory: string;
}

/**
 * Returns a pod's uid and gid mappings, and allocates a range on the first call. Later calls return the same range.
 * @throws OperatingError `SANDBOX_CONFIG` if all ranges are in use
 */
export function claimUserRange(places: RangePlaces): UserNamespaceOption {
  const own = join(places.podDirectory, 'user-range');
  if (!lstatSync(own, { throwIfNoEntry: false })) symlinkSync(String(claimFreeRange(places)), own);
  const map = [{ container_id: 0, host_id: firstId + Number(readlinkSync(own)) * idsPerPod, length: idsPerPod }];
  return { uids: map, gids: map };
}

/**
 * Claims a free range of user IDs for a pod, and returns its number. The search starts at a random range, so that two
 * clusters on one machine are unlikely to pick the same range.
 */
function claimFreeRange({ claimsDirectory, podDirectory }: RangePlaces): number {
  for (const directory of [claimsDirectory, podDirectory]) mkdirSync(directory, { recursive: true });
  const target = relative(realpathSync(claimsDirectory), realpathSync(podDirectory));
  const start = randomInt(rangeCount);
  for (let offset = 0; offset < rangeCount; offset++) {
    const index = (start + offset) % rangeCount;
    const claim = join(claimsDirectory, String(index));
    if (existsSync(claim)) continue;
    // Remove a dangling symlink, which is the stale claim of a deleted pod.
    if (lstatSync(claim, { throwIfNoEntry: false })) rmSync(claim, { force: true });
    try {
      symlinkSync(target, claim);
      return index;
    } catch (error) {
      // EEXIST means that another node on this machine has just claimed the range, so try the next one.
      if (errorCodeOf(error) !== 'EEXIST') throw error;
    }
  }
  throw new OperatingError('SANDBOX_CONFIG', `all ${rangeCount} ranges of user ids on this machine are in use`);
}
