/** Sets the owners of volume files as the pod's `securityContext` says, if the runtime has more than one user. */
import { findNodeProgram, readScript } from '@flotilla/base/child-process';
import type { FileOwners } from '@flotilla/cri';
import type { VolumeFiles } from './projection.ts';

/** As in Kubernetes, a file keeps its owner. The group gets the owner's rights, or only the right to read. */
const giveAll = readScript(new URL('./give-to-group.cjs', import.meta.url));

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
  const args = [String(group), path, readOnly ? '0o440' : '0o660', unlessGiven ? 'unless-given' : 'always'];
  await owners.run([findNodeProgram(), '-e', giveAll, '--', ...args], group);
}

/** Gives each file of `directory` to the user that it names. */
export async function giveToUsers(owners: FileOwners, directory: string, files: VolumeFiles): Promise<void> {
  for (const [path, { owner }] of files) {
    if (owner !== undefined) await owners.run(['chown', '--', String(owner), `${directory}/${path}`], owner);
  }
}
