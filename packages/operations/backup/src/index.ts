/** Backs up a running cluster into a restic repository, and restores claims and images from it. */
export { deleteBackups } from './deletion.ts';
export { type RepositoryAccess, type RepositoryFlags, readRepositoryAccess, redactUrls } from './repository/access.ts';
export {
  type Backup,
  type Catalog,
  describeSubject,
  filterByCluster,
  oldestFirst,
  shortId,
} from './repository/catalog.ts';
export { isRestorable, warnAbout } from './repository/caveats.ts';
export { checkRepository } from './repository/check.ts';
export { type ClusterBackups, chooseClaimBackup, chooseClusterBackups, describeBackup } from './repository/choice.ts';
export {
  confirmStream,
  forgetSnapshots,
  openRepository,
  probeRepository,
  readBackup,
  readCatalog,
  storeStream,
} from './repository/repository.ts';
export { type Restic, withRestic } from './repository/restic.ts';
export { planRetention } from './repository/retention.ts';
export { type ClaimRestore, fillClaim, restoreClaimFiles } from './restore/claim.ts';
export { type NamespaceOutcome, type NamespaceRestore, restoreNamespaceContents } from './restore/namespace.ts';
export { claimSubject } from './run/claims.ts';
export { findMissingImages, restoreImages } from './run/images.ts';
export { type RunResult, cancelRun, readClusterId, runManualBackup, runScheduledWork } from './run/run.ts';
export { type BackupHost, type BackupSession } from './run/session.ts';
export { type ScheduleChange, changeSettings, listOwnBackups, pauseBackups, writeSettings } from './settings.ts';
