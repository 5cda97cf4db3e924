/**
 * The entry point `@flotilla/machines/backups`. It exports the operations on restic repositories and the backup
 * policies, none of which need a running cluster.
 */
export {
  type RepositoryAccess,
  type RepositoryFlags,
  readRepositoryAccess,
  redactSecrets,
  redactUrls,
  sshDestination,
} from './repository/access.ts';
export {
  type Backup,
  type Subject,
  describeSubject,
  parseCatalog,
  receiptTags,
  shortId,
  streamTags,
} from './repository/catalog.ts';
export { chooseClaimBackup, chooseClusterBackups } from './repository/choice.ts';
export { planUnlock } from './repository/locks.ts';
export {
  confirmStream,
  forgetSnapshots,
  openRepository,
  readBackup,
  readCatalog,
  storeStream,
} from './repository/repository.ts';
export { type Restic, withRestic } from './repository/restic.ts';
export { planRetention } from './repository/retention.ts';
export { groupBySharedPods, parseClaimOptions, parseHook } from './schedule/hooks.ts';
export type { BackupHistory, BackupRun } from './schedule/records.ts';
export { backupFindings, msUntilDue } from './schedule/timing.ts';
