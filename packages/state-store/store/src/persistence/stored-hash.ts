/**
 * A hash over the stored rows, in a form that is equal on all members that hold the same revisions: record by record in
 * the order of changes, however they lie in pages, and without what the last compaction makes unreachable, whether or
 * not a member has dropped it already. It reads the disk, not memory, because its purpose is to find damage on the
 * disk.
 */
import { crc32 } from 'node:zlib';
import { RecordCursor } from '../mvcc/page.ts';
import { type Outcome, storeRejection } from '../requests/errors.ts';
import { isKept } from '../state-hash.ts';
import type { StateMachine } from '../state-machine.ts';
import type { StateDatabase, StateSnapshot } from './database/state-database.ts';
import { decodeHead, headKey, parseRowName, openRow, stateDamaged } from './format/rows.ts';

export interface StoredHash {
  /** The hash of the changes up to `revision`. */
  readonly revisions: number;
  /** The hash of those changes and of all other rows: leases, members, alarms. */
  readonly everything: number;
  readonly revision: number;
  readonly compactRevision: number;
}

export interface HashRange {
  /** The last revision. */
  readonly upTo: number;
  /**
   * Hash only the versions that a compaction at the last revision would keep, so that earlier compactions do not change
   * the hash. Default: all changes since the last compaction.
   */
  readonly isCompacted?: boolean;
}

interface HashOptions extends HashRange {
  readonly machine: StateMachine;
  readonly database: StateDatabase;
  /** Resolves when the state machine's last compaction is recorded in the rows. */
  readonly settled: () => Promise<void>;
}

/** Starts again if a compaction happens meanwhile, because that changes which versions are skipped. */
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

/** Returns undefined when the rows record a different compaction than the state machine. */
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
