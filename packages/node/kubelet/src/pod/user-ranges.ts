/**
 * The ids of pods with `hostUsers: false`. Each gets 65,536 that no other pod has, and keeps them as long as it has a directory.
 *
 * A claim is a symlink from the range's number to that directory, so it ends with the pod, and nodes that share a machine can share the
 * claims. No file has these ids as its owner, because all mounts are idmapped: another pod can get them at once.
 */
import { randomInt } from 'node:crypto';
import { existsSync, mkdirSync, readlinkSync, realpathSync, rmSync, symlinkSync, lstatSync } from 'node:fs';
import { join, relative } from 'node:path';
import { OperatingError, errorCodeOf } from '@flotilla/base';
import type { UserNamespaceOption } from '@flotilla/cri';

const idsPerPod = 65_536;
/** Neither useradd, for subordinate ids, nor systemd, for containers, hands out the ids from here to 0x7ffdffff. */
const firstId = 0x7000_0000;
const rangeCount = 4094;

interface RangePlaces {
  readonly claimsDirectory: string;
  readonly podDirectory: string;
}

/** Returns the same range for each call. @throws OperatingError `SANDBOX_CONFIG` */
export function claimUserRange(places: RangePlaces): UserNamespaceOption {
  const own = join(places.podDirectory, 'user-range');
  if (!lstatSync(own, { throwIfNoEntry: false })) symlinkSync(String(claimFreeRange(places)), own);
  const map = [{ container_id: 0, host_id: firstId + Number(readlinkSync(own)) * idsPerPod, length: idsPerPod }];
  return { uids: map, gids: map };
}

/** Begins at random, so that two clusters on one machine are unlikely to meet. */
function claimFreeRange({ claimsDirectory, podDirectory }: RangePlaces): number {
  for (const directory of [claimsDirectory, podDirectory]) mkdirSync(directory, { recursive: true });
  const target = relative(realpathSync(claimsDirectory), realpathSync(podDirectory));
  const start = randomInt(rangeCount);
  for (let offset = 0; offset < rangeCount; offset++) {
    const index = (start + offset) % rangeCount;
    const claim = join(claimsDirectory, String(index));
    if (existsSync(claim)) continue;
    // The link may be that of a pod which is gone.
    if (lstatSync(claim, { throwIfNoEntry: false })) rmSync(claim, { force: true });
    try {
      symlinkSync(target, claim);
      return index;
    } catch (error) {
      // Another node was faster.
      if (errorCodeOf(error) !== 'EEXIST') throw error;
    }
  }
  throw new OperatingError('SANDBOX_CONFIG', `all ${rangeCount} ranges of user ids on this machine are in use`);
}
