/** `@flotilla/cluster/maintenance`: status, snapshots, backup, disaster recovery, volumes and `destroy`. `init` and `join` do not load it. */
export { listSnapshots } from '../backup/snapshot-files.ts';
export { changeSchedule } from '../backup/snapshots.ts';
export { faultTolerance } from '../components/host/membership/voters.ts';
export { migrateClusters, migrationObstacle } from '../project/migration.ts';
export { destroyState } from '../state/destroy.ts';
export { backUpNow, requireMember, takeBackup, takeSnapshot } from './backup.ts';
export { recoverCluster } from './recover.ts';
export { restoreCluster } from './restore.ts';
export { type ClusterStatus, clusterStatus, machineStatus } from './status.ts';
export { exportClaim, importClaim } from '../volumes/archive-files.ts';
export { type ClaimInfo, listClaims } from '../volumes/claim-list.ts';
export type { ClaimName, VolumeContext } from '../volumes/context.ts';
export { moveClaim } from '../volumes/move-claim.ts';
export { resetClaim } from '../volumes/replace-claim.ts';
export { restoreClaim } from './restore-claim.ts';
export { type RepositoryRestoreResult, restoreFromRepository } from './restore-repository.ts';
export { changeBackupSchedule, listBackups, removeBackupSchedule } from './backup-schedule.ts';
