/** `@flotilla/cluster/maintenance`: status, snapshots, backup and disaster recovery. `init` and `join` do not load it. */
export { listSnapshots } from '../backup/snapshot-files.ts';
export { changeSchedule } from '../backup/snapshots.ts';
export { faultTolerance } from '../components/host/membership/voters.ts';
export { requireMember, takeBackup, takeSnapshot } from './backup.ts';
export { recoverCluster } from './recover.ts';
export { restoreCluster } from './restore.ts';
export { type ClusterStatus, clusterStatus, machineStatus } from './status.ts';
