/**
 * Computes a hash of the stored rows that is equal on all members with the same revisions. Records are hashed one by
 * one in revision order, so page boundaries do not matter. Versions that the last compaction made unreachable are
 * skipped, whether or not this member has removed them yet. The rows are read from disk rather than memory, because the
 * purpose is to detect corruption on disk.
 */
import { crc32 } from 'node:zlib';
import { RecordCursor } from '../mvcc/page.ts';
import { type Outcome, storeRejection } from '../requests/errors.ts';
import { isKept } from '../state-hash.ts';
import type { StateMachine } from '../state-machine.ts';
import type { StateDatabase, StateSnapshot } from './database/state-database.ts';
import { decodeHead, headKey, parseRowName, openRow, stateDamaged } from './format/rows.ts';

export interface StoredHash {
  /** The hash of the key changes up to `revision`. */
  readonly revisions: number;
  /** The hash of the key changes together with all other rows, such as leases, members and alarms. */
  readonly everything: number;
  readonly revision: number;
  readonly compactRevision: number;
}

export interface HashRange {
  /** The last revision to include in the hash. */
  readonly upTo: number;
  /**
   * If true, only the versions that a compaction at `upTo` would keep are hashed, so that earlier compactions do not
   * affect the hash. Default: false, which hashes all changes since the last compaction.
   */
  readonly isCompacted?: boolean;
}

interface HashOptions extends HashRange {
  readonly machine: StateMachine;
  readonly database: StateDatabase;
  /** Resolves when the state machine's latest compaction has been recorded in the database. */
  readonly settled: () => Promise<void>;
}

/**
 * Hashes the rows on disk, skipping compacted versions of keys. If another compaction happens in the meantime, the
 * hashing starts over, because more versions must then be skipped.
 */
export async function hashStored(options: HashOptions): Promise<Outcome<StoredHash>> {
  const { machine, database, settled, upTo } = options;
  for (;;) {
    await settled();
    const { compactRevision } = machine;
    if (upTo < compactRevision) return storeRejection('compacted');
    const snapshot = database.snapshot();
    try {
      const hash = await hashSnapshot(snapshot, options);
      if (hash && machine.compactRevision === compactRevision) {
        return { ok: true, response: hash, revision: machine.revision };
      }
    } finally {
      await snapshot.close();
    }
  }
}

/**
 * Hashes the rows of a database snapshot. Returns undefined if the snapshot's compact revision differs from the state
 * machine's.
 */
async function hashSnapshot(
  snapshot: StateSnapshot,
  { machine, upTo, isCompacted = false }: HashOptions,
): Promise<StoredHash | undefined> {
  const headRow = snapshot.get(headKey);
  if (!headRow) throw stateDamaged('the head row of the database is missing');
  const { compactRevision } = decodeHead(openRow(headKey, headRow).content);
  if (compactRevision !== machine.compactRevision) return undefined;
  const keptAt = isCompacted ? upTo : compactRevision;
  let revisions = 0;
  let rest = 0;
  for await (const { key, value } of snapshot.rows()) {
    if (machine.compactRevision !== compactRevision) return undefined;
    if (key.length === 1) continue;
    const { content } = openRow(key, value);
    if (parseRowName(key).type === 'page') revisions = hashPage(machine, content, { seed: revisions, upTo, keptAt });
    else rest = crc32(content, crc32(key, rest));
  }
  return { revisions, everything: crc32(Buffer.from(String(revisions)), rest), revision: upTo, compactRevision };
}

function hashPage(
  machine: StateMachine,
  records: Uint8Array,
  { seed, upTo, keptAt }: { readonly seed: number; readonly upTo: number; readonly keptAt: number },
): number {
  let hash = seed;
  const cursor = new RecordCursor(records);
  while (cursor.next()) {
    if (cursor.main > upTo) break;
    if (cursor.main <= keptAt && !isKept(machine, cursor, keptAt)) continue;
    hash = crc32(records.subarray(cursor.start, cursor.end), hash);
  }
  return hash;
}
