/**
 * Builds the errors with which a member refuses to start from its data directory. Each message names the file, the
 * position in it, and what to do.
 */
import { OperatingError } from '@flotilla/base';

/** The cluster id and member id that are stored in each of a member's files. */
export interface MemberIdentity {
  readonly clusterId: bigint;
  readonly memberId: bigint;
}

/** Formats a member or cluster id in hexadecimal, as etcd does. */
export function idText(id: bigint): string {
  return id.toString(16);
}

export const lostQuorumRemedy =
  'If the quorum is lost for good, stop all members, start the one with the newest data once with --force-new-cluster, ' +
  'move the data directories of the others aside, and add them again one by one. If no member has the data, restore a backup';

const remedy =
  'Nothing was changed. If the other members are healthy, replace this member: run `etcdctl member remove`, move its ' +
  `data directory away, and run \`etcdctl member add\`. ${lostQuorumRemedy}`;

/** Returns the error for data that was durable but is now corrupt or lost. */
export function dataCorruptError(path: string, offset: number, what: string): OperatingError {
  return new OperatingError('DATA_CORRUPT', `${path}, offset ${offset}: ${what}. ${remedy}`);
}

/** Returns the error for a required file that is missing. */
export function dataMissingError(path: string, why: string): OperatingError {
  return new OperatingError('DATA_MISSING', `${path} is missing: ${why}. ${remedy}`);
}

/** The error for a directory of another member or cluster. */
export function foreignDirectoryError(path: string, found: MemberIdentity, wanted: MemberIdentity): OperatingError {
  const [subject, foundId, wantedId] =
    found.clusterId === wanted.clusterId
      ? ['member', found.memberId, wanted.memberId]
      : ['cluster', found.clusterId, wanted.clusterId];
  return new OperatingError(
    'DATA_FOREIGN',
    `${path} belongs to ${subject} ${idText(foundId)}, not to ${subject} ${idText(wantedId)}: use another --data-dir, or put the right file back. ` +
      'If the first start was interrupted, repeat it with the same --initial-… flags. Otherwise replace this member: run ' +
      `\`etcdctl member remove\`, move its data directory aside, and run \`etcdctl member add\`. ${lostQuorumRemedy}`,
  );
}

/** Returns the error for a file whose format version this release does not support. */
export function unknownFormat(path: string, version: number): OperatingError {
  return new OperatingError(
    'DATA_FORMAT',
    `${path} has unsupported format version ${version}. Nothing was changed: start the version that wrote it`,
  );
}
