/**
 * The entry point `@flotilla/machines/maintenance`, which exports status, snapshots, backups and disaster recovery.
 * `init` and `join` do not load this module.
 */
export { listSnapshots } from '../snapshots/snapshot-files.ts';
export { changeSchedule } from '../snapshots/snapshots.ts';
export { faultTolerance } from '../membership/voters.ts';
export {
  backUpNow,
  cancelBackup,
  changeBackupSchedule,
  listBackups,
  removeBackupSchedule,
  requireMember,
  restoreClaim,
  takeBackup,
  takeSnapshot,
  withSession,
} from './backup.ts';
export { recoverCluster } from './recover.ts';
export { restoreCluster } from './restore.ts';
export { type ClusterStatus, clusterStatus, machineStatus } from './status.ts';
export { type RepositoryRestoreResult, restoreFromRepository } from './restore-repository.ts';
export { restoreNamespace } from './restore-namespace.ts';
