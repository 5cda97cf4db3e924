/** Tells the operator why a member does not take part, and what to do. No remedy deletes anything. */
import { OperatingError, shellWord } from '@flotilla/base';
import type { StoreSettings } from '../config/options.ts';
import { idText, lostQuorumRemedy } from '../log/startup-errors.ts';
import type { Introduction } from './identity.ts';

export type Self = Pick<StoreSettings, 'dataDir' | 'walDir' | 'foundedMarker' | 'membership'>;

/** Returns the commands that replace this member, which its cluster knows as `id`. */
export function replacement(
  { dataDir, walDir, foundedMarker, membership: { self } }: Self,
  id = idText(self.id),
): string {
  const paths = [foundedMarker, walDir, dataDir].flatMap((path) => path?.replace(/\/+$/, '') ?? []);
  const moves = paths
    .map(shellWord)
    .map((word) => `\`test ! -e ${word} || mv ${word} ${word}.${shellWord(id)}\``)
    .join(', ');
  return (
    `To replace this member, stop its service, run \`etcdctl member remove ${shellWord(id)}\`, ${moves} (of a mount ` +
    `point, move the contents) and \`etcdctl member add ${shellWord(self.name)} --peer-urls=${shellWord(self.peerUrls.join())}\`, and ` +
    `start it with the settings that the last command prints. ${lostQuorumRemedy}`
  );
}

/** @param lost.evidence says how the loss is known */
export function dataLostError(self: Self, lost: { readonly id: string; readonly evidence: string }): OperatingError {
  return new OperatingError(
    'DATA_LOST',
    `member ${lost.id} has already been started, and has lost its data: ${lost.evidence}. If its data still exists, ` +
      `for example on a disk that is not mounted, put it back at ${self.dataDir}. ${replacement(self, lost.id)}`,
  );
}

export function rolledBackError(self: Self, reason: string): OperatingError {
  const copy = 'If this is a copy of a member that is still running, leave the copy stopped';
  return new OperatingError('DISK_ROLLED_BACK', `${reason}. ${copy}. ${replacement(self)}`);
}

export function divergedError({ dataDir }: Self, cause: Error): OperatingError {
  return new OperatingError(
    'LOG_DIVERGED',
    `${cause.message}. Another member's data directory was probably rolled back or copied, so ${dataDir} may hold ` +
      `the only copy of acknowledged writes. ${choiceRemedy}`,
    { cause },
  );
}

export const choiceRemedy =
  'Both sides keep their data: decide which side to continue with, which need not be the one with the higher revision. ' +
  "Stop the other side's members and move their data directories aside. If the chosen side has a quorum, replace each " +
  'of them with `etcdctl member remove` and `etcdctl member add`. Otherwise stop its members too, start the one with ' +
  'its newest data once with --force-new-cluster, and add all others again, one by one and with empty directories';

/** Returns the advice for a member that is not admitted yet. */
export function waitingRemedy(self: Self): string {
  return (
    'A new cluster needs a majority of its members, all empty or all restored from one snapshot, and no running member ' +
    'with older data. An existing cluster must confirm this member through a majority of its other voters. Start the ' +
    'members that do not answer. If one runs but closes the connection, look for a rejected certificate in its log. ' +
    'To restore a backup or to begin anew, first stop every member and move each data ' +
    `directory aside. ${replacement(self)}`
  );
}

export function describeData({ id, clusterId, revision, identity: { history, origin } }: Introduction): string {
  const who = `member ${id} of cluster ${clusterId}`;
  if (history) return `${who} has history ${history.id} up to revision ${revision}`;
  return origin === '' ? `${who} is empty` : `${who} was restored to revision ${revision} from ${origin}`;
}
