/**
 * Creates the state for a member of a new cluster from a snapshot of another cluster. The old cluster's members are
 * dropped. Everything else, including the revision and the log position, continues from the snapshot.
 */
import { join } from 'node:path';
import { OperatingError } from '@flotilla/base';
import { findGeneration, generationName, recordGeneration } from './generations.ts';
import { openDiskDatabase } from './database/disk-database.ts';
import { initialMembershipRows } from './membership-rows.ts';
import { RowLedger } from './row-ledger.ts';
import { type Head, type RowName, parseRowName, openRow } from './format/rows.ts';
import { SnapshotReader, snapshotDamaged } from './snapshot-stream.ts';
import type { RowChange } from './database/state-database.ts';
import { openStateDirectory } from './state-directory.ts';
import { type EntryPosition, type OpenStateOptions, firstRows } from './state-files.ts';

export interface RestoreOptions extends Pick<
  OpenStateOptions,
  'directory' | 'memberId' | 'clusterId' | 'initialMembership' | 'openDatabase' | 'openDirectory'
> {
  /**
   * The amount by which to increase the revision. Everything up to the new revision is then compacted. This way, a
   * client that saw a later revision than the snapshot's never sees a revision number twice, and a client that watches
   * from an old revision learns that it must list again. Default: 0.
   */
  readonly bumpRevisionBy?: number;
}

/** The log position, revision and number of rows of the restored state. */
export interface RestoredState extends EntryPosition {
  readonly revision: number;
  readonly rowCount: number;
}

/**
 * Restores a snapshot into a state directory that has no state yet.
 * @param options.bumpRevisionBy must not be negative
 * @param chunks a snapshot from `exportSnapshot`. Any bytes after the snapshot are ignored.
 * @throws OperatingError `SNAPSHOT_DAMAGED` or `STATE_DAMAGED` if the snapshot is corrupt, or `REVISION_TOO_LARGE` if
 *   the bumped revision exceeds the safe integers. The files written so far are then not a valid state.
 */
export async function restoreState(options: RestoreOptions, chunks: AsyncIterable<Uint8Array>): Promise<RestoredState> {
  const { directory: path, memberId, clusterId } = options;
  const directory = (options.openDirectory ?? openStateDirectory)(path);
  if ((await findGeneration(directory)) !== undefined) throw snapshotDamaged(`${path} already contains state`);
  const place = { directory: join(path, generationName(1)), createIfMissing: true };
  const database = await (options.openDatabase ?? openDiskDatabase)(place);
  const reader = new SnapshotReader({ isPadded: true });
  const ledger = new RowLedger();
  try {
    // Each chunk is copied, because the parsed rows are views into it and the caller may reuse its buffer.
    for await (const chunk of chunks)
      await database.batch(keptRows(reader.read(chunk.slice()), ledger), { sync: false });
    const members = initialMembershipRows(ledger, options.initialMembership);
    const head = { ...bumped(reader.finish(), options.bumpRevisionBy ?? 0), ...ledger.totals };
    await database.batch([...members, ...firstRows({ memberId, clusterId }, head)], { sync: true });
    await database.close();
    await recordGeneration(directory, 1);
    const { index, term, revision, rowCount } = head;
    return { index, term, revision, rowCount };
  } catch (error) {
    await database.close();
    throw error;
  }
}

const membershipRows: ReadonlySet<string> = new Set<RowName['type']>(['member', 'removedMember', 'config']);

function bumped(head: Head, by: number): Head {
  if (by === 0) return head;
  const revision = head.revision + by;
  if (Number.isSafeInteger(revision)) return { ...head, revision, compactRevision: revision };
  throw new OperatingError(
    'REVISION_TOO_LARGE',
    `revision ${head.revision} can't be bumped by ${by}: use a smaller value`,
  );
}

function keptRows(rows: readonly RowChange[], ledger: RowLedger): RowChange[] {
  const kept: RowChange[] = [];
  for (const { key, value } of rows) {
    if (value && !membershipRows.has(parseRowName(key).type)) kept.push(ledger.put(key, openRow(key, value).content));
  }
  return kept;
}
