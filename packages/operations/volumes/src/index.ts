/** Lists, reads, replaces and moves the data of PersistentVolumeClaims. */
export { exportClaim, importClaim } from './archive-files.ts';
export { blockUncoveredClaims, describeRelease, releaseClaim } from './awaited-data.ts';
export {
  type BackupPolicy,
  type BackupRecord,
  type Caveat,
  changeBackupPolicy,
  claimBackupFindings,
  explainCaveat,
  inheritBackups,
  isCaveat,
  readBackupPolicy,
  readOrigin,
  recordBackup,
} from './backup-record.ts';
export { describeClaimDeletion } from './claim-deletion.ts';
export { type ClaimInfo, listClaims } from './claim-list.ts';
export { listDirectoryPods } from './claim-pods.ts';
export type { ClaimName, VolumeContext } from './context.ts';
export { holdClaim } from './hold-claim.ts';
export { moveClaim } from './move-claim.ts';
export { readClaim, readFingerprint } from './read-claim.ts';
export { type Replacement, replaceClaim, resetClaim } from './replace-claim.ts';
export { findStopObstacle } from './stop-obstacles.ts';
export { type Confirm, claimsOnNode, describeStranding } from './stranded-claims.ts';
export { volumeFindings } from './volume-findings.ts';
export { type DetachedDirectory, listDetached, purgeDetached } from './detached-directories.ts';
export { cleanClaim, resumeClaim } from './suspended-claim.ts';
export { undeleteClaim } from './undelete-claim.ts';
