/**
 * Sets the owners of volume files according to the pod's `securityContext`. It is used only if the runtime supports
 * more than one user.
 */
import { findNodeProgram, readScript } from '@flotilla/base/child-process';
import type { FileOwners } from '@flotilla/cri';
import type { VolumeFiles } from './projection.ts';

/**
 * The script that applies `fsGroup`. As in Kubernetes, each file keeps its owning user, and the group gets read and
 * write access, or only read access to a read-only volume.
 */
const giveAll = readScript(new URL('./give-to-group.cjs', import.meta.url));

export interface GroupGift {
  readonly path: string;
  /** The pod's `fsGroup`, which becomes the group of all files. */
  readonly group: number;
  readonly readOnly: boolean;
  /**
   * If true, nothing is changed if the volume's root directory already has the right group and mode (`OnRootMismatch`).
   * Default: false.
   */
  readonly unlessGiven?: boolean;
}

export async function giveToGroup(owners: FileOwners, gift: GroupGift): Promise<void> {
  const { path, group, readOnly, unlessGiven = false } = gift;
  const args = [String(group), path, readOnly ? '0o440' : '0o660', unlessGiven ? 'unless-given' : 'always'];
  await owners.run([findNodeProgram(), '-e', giveAll, '--', ...args], group);
}

/** Changes the owner of each file in `directory` for which `files` specifies an `owner`. */
export async function giveToUsers(owners: FileOwners, directory: string, files: VolumeFiles): Promise<void> {
  for (const [path, { owner }] of files) {
    if (owner !== undefined) await owners.run(['chown', '--', String(owner), `${directory}/${path}`], owner);
  }
}
