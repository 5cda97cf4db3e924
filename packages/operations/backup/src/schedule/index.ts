/**
 * The entry point `@flotilla/backup/schedule`, with which a server follows the schedule without loading the code that
 * takes backups.
 */
export {
  type BackupRecords,
  type BackupSettings,
  type ScheduleOptions,
  allRecords,
  readRecords,
  recordKeys,
} from './records.ts';
export { type BackupReport, backupFindings, defaultSchedule, msUntilDue, needsCleanup } from './timing.ts';
