/** `@flotilla/cluster/maintenance`: status, snapshots, backup, disaster recovery, volumes and `destroy`. `init` and `join` do not load it. */
export { listSnapshots } from '../backup/snapshot-files.ts';
export { changeSchedule } from '../backup/snapshots.ts';
export { faultTolerance } from '../membership/voters.ts';
export { migrateClusters, migrationObstacle } from '../../../local-cluster/src/project/migration.ts';
export { destroyState } from '../../../local-cluster/src/state/destroy.ts';
export { backUpNow, requireMember, takeBackup, takeSnapshot } from './backup.ts';
export { recoverCluster } from './recover.ts';
export { restoreCluster } from './restore.ts';
export { type ClusterStatus, clusterStatus, machineStatus } from './status.ts';
export { exportClaim, importClaim } from '../../../cluster/src/volumes/archive-files.ts';
export { type ClaimInfo, listClaims } from '../../../cluster/src/volumes/claim-list.ts';
export type { ClaimName, VolumeContext } from '../../../cluster/src/volumes/context.ts';
export { moveClaim } from '../../../cluster/src/volumes/move-claim.ts';
export { resetClaim } from '../../../cluster/src/volumes/replace-claim.ts';
export { restoreClaim } from './restore-claim.ts';
export { type RepositoryRestoreResult, restoreFromRepository } from './restore-repository.ts';
export { changeBackupSchedule, listBackups, removeBackupSchedule } from './backup-schedule.ts';
