/** Loads a state database into a state machine, and rejects the database if any row is corrupt or missing. */
import type { Revision } from '../mvcc/superseded.ts';
import type { PageArchive } from '../mvcc/history.ts';
import { restoreKeyspace } from '../mvcc/restore.ts';
import { StateMachine } from '../state-machine.ts';
import type { InitialMembership, MemberRecord } from '../membership.ts';
import { RowLedger } from './row-ledger.ts';
import {
  type Head,
  type Identity,
  checkFormat,
  decodeAuthSettings,
  decodeHead,
  decodeLease,
  decodeMember,
  decodeRole,
  decodeUser,
  formatKey,
  headKey,
  parseRowName,
  openRow,
  pageKey,
  stateDamaged,
} from './format/rows.ts';
import type { Row, StateDatabase } from './database/state-database.ts';

export interface LoadedState {
  readonly machine: StateMachine;
  readonly ledger: RowLedger;
  readonly head: Head;
}

interface LoadOptions {
  readonly identity: Identity;
  /** The members to start with if the stored state has no membership yet. */
  readonly initialMembership: InitialMembership | undefined;
  readonly valueCacheBytes?: number | undefined;
}

/**
 * Reads and verifies all rows of a state database, and builds the state machine from them.
 * @throws OperatingError `STATE_DAMAGED` if a row is corrupt or missing, `STATE_FOREIGN` if the state belongs to
 *   another cluster or member, or `STATE_FORMAT` if its format is unsupported
 */
export async function loadState(
  database: StateDatabase,
  { identity, initialMembership, valueCacheBytes }: LoadOptions,
): Promise<LoadedState> {
  const formatValue = database.get(formatKey);
  const headValue = database.get(headKey);
  if (!formatValue || !headValue) throw stateDamaged('the database is empty or its head row is missing');
  checkFormat(openRow(formatKey, formatValue).content, identity);
  const head = decodeHead(openRow(headKey, headValue).content);

  const machine = new StateMachine({ archive: archiveOf(database), valueCacheBytes });
  const restore = restoreKeyspace(machine.keyspace);
  const ledger = new RowLedger();
  const members = new Map<bigint, MemberRecord | undefined>();
  let config: Uint8Array | undefined;
  const addRow = ({ key, value }: Row): void => {
    const { content, checksum } = openRow(key, value);
    ledger.enter(key, { checksum, bytes: key.length + value.length });
    const name = parseRowName(key);
    if (name.type === 'page') restore.addPage(name.page, content);
    else if (name.type === 'lease') machine.leaseTable.grant(decodeLease(name.id, content));
    else if (name.type === 'alarm') machine.alarms.raise(name.alarm);
    else if (name.type === 'member') members.set(name.id, decodeMember(content));
    else if (name.type === 'removedMember') members.set(name.id, undefined);
    else if (name.type === 'config') config = new Uint8Array(content);
    else if (name.type === 'user') machine.auth.putUser(decodeUser(content));
    else if (name.type === 'role') machine.auth.putRole(decodeRole(content));
    else if (name.type === 'auth') machine.auth.restoreSettings(decodeAuthSettings(content));
    else throw stateDamaged(`row ${Buffer.from(key).toString('hex')} has an unknown key`);
  };

  const snapshot = database.snapshot();
  try {
    for await (const row of snapshot.rows()) if (row.key.length > 1) addRow(row);
  } finally {
    await snapshot.close();
  }
  if (!ledger.matches(head)) {
    const { rowCount } = ledger.totals;
    throw stateDamaged(`found ${rowCount} rows, expected ${head.rowCount}: batches were lost`);
  }
  const missing = restore.finish({ leases: machine.leaseTable, compactRevision: head.compactRevision });
  if (missing !== undefined) throw stateDamaged(`a key is attached to lease ${missing}, which is missing`);
  const { revision, compactRevision, index, term } = head;
  machine.auth.takeChanges();
  machine.membership.restore({ members, config });
  if (initialMembership) machine.membership.seed(initialMembership);
  machine.restore({ revision, compactRevision, appliedIndex: index, appliedTerm: term });
  return { machine, ledger, head };
}

/** Returns a PageArchive that reads history pages from the database and verifies their checksums. */
function archiveOf(database: StateDatabase): PageArchive {
  return {
    read(name: Revision) {
      const key = pageKey(name);
      const value = database.get(key);
      if (!value) throw stateDamaged(`the page of revision ${name.main} is missing`);
      return openRow(key, value).content;
    },
  };
}
