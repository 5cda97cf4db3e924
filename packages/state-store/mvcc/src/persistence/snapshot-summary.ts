/** Computes a summary of a snapshot (revision, key count and hash) without loading it into a state machine. */
import { crc32 } from '@flotilla/base';
import { RecordCursor } from '../mvcc/page.ts';
import { parseRowName, openRow } from './format/rows.ts';
import { SnapshotReader } from './snapshot-stream.ts';

export interface SnapshotSummary {
  readonly revision: number;
  /** The number of uncompacted key versions, plus one for every other row, such as a lease, user, alarm or member. */
  readonly keyCount: number;
  /** A hash over the keys and values of all rows, in order. Snapshots of the same state have the same hash. */
  readonly hash: number;
}

/**
 * Reads and verifies a whole snapshot, and returns its summary.
 * @param chunks a snapshot from `exportSnapshot`. Any bytes after the snapshot are ignored.
 * @throws OperatingError `SNAPSHOT_DAMAGED` or `STATE_DAMAGED` if the snapshot is corrupt
 */
export async function summarizeSnapshot(chunks: AsyncIterable<Uint8Array>): Promise<SnapshotSummary> {
  const reader = new SnapshotReader({ isPadded: true });
  let keyCount = 0;
  let hash = 0;
  for await (const chunk of chunks) {
    for (const { key, value } of reader.read(chunk.slice())) {
      if (!value) continue;
      hash = crc32(value, crc32(key, hash));
      keyCount += parseRowName(key).type === 'page' ? changesIn(openRow(key, value).content) : 1;
    }
  }
  return { revision: reader.finish().revision, keyCount, hash };
}

function changesIn(page: Uint8Array): number {
  const cursor = new RecordCursor(page);
  let count = 0;
  while (cursor.next()) count++;
  return count;
}
