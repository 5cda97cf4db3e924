/** Sets the owners of volume files as the pod's `securityContext` says, if the runtime has more than one user. */
import type { FileOwners } from '@flotilla/cri';
import type { VolumeFiles } from './projection.ts';

/** As in Kubernetes, a file keeps its owner. The group gets the owner's rights, or only the right to read. */
const giveAll = `set -e
if [ "$4" = unless-given ] && [ -n "$(find "$2" -prune -group "$1" -perm -2770)" ]; then exit 0; fi
chgrp -hR -- "$1" "$2"
find "$2" -type d -exec chmod "ug+$3x,g+s" {} +
find "$2" -type f -exec chmod "ug+$3" {} +`;

export interface GroupGift {
  readonly path: string;
  /** `fsGroup`. */
  readonly group: number;
  readonly readOnly: boolean;
  /** Nothing is changed if the directory itself is the group's already (`OnRootMismatch`). Default: false. */
  readonly unlessGiven?: boolean;
}

export async function giveToGroup(owners: FileOwners, gift: GroupGift): Promise<void> {
  const { path, group, readOnly, unlessGiven = false } = gift;
  const args = [String(group), path, readOnly ? 'r' : 'rw', unlessGiven ? 'unless-given' : 'always'];
  await owners.run(['sh', '-c', giveAll, 'sh', ...args], group);
}

/** Gives each file of `directory` to the user that it names. */
export async function giveToUsers(owners: FileOwners, directory: string, files: VolumeFiles): Promise<void> {
  for (const [path, { owner }] of files) {
    if (owner !== undefined) await owners.run(['chown', '--', String(owner), `${directory}/${path}`], owner);
  }
}
