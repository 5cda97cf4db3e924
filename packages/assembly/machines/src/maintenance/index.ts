/**
 * The entry point `@flotilla/machines/maintenance`, which exports status, snapshots, backups and disaster recovery.
 * `init` and `join` do not load this module.
 */
export { listSnapshots } from '../snapshots/snapshot-files.ts';
export { changeSchedule } from '../snapshots/snapshots.ts';
export { faultTolerance } from '../membership/voters.ts';
export { backUpNow, requireMember, takeBackup, takeSnapshot } from './backup.ts';
export { recoverCluster } from './recover.ts';
export { restoreCluster } from './restore.ts';
export { type ClusterStatus, clusterStatus, machineStatus } from './status.ts';
export { restoreClaim } from '../../../../operations/backup/src/restore-claim.ts';
export { type RepositoryRestoreResult, restoreFromRepository } from './restore-repository.ts';
export { changeBackupSchedule, listBackups, removeBackupSchedule } from '../../../../operations/backup/src/settings.ts';
