/**
 * Converts an etcd snapshot to Flotilla's snapshot format. Keys keep their history, revisions and leases, and users and
 * roles are converted too. Members and alarms are omitted, because they belong to the old cluster.
 */
import type { FileHandle } from 'node:fs/promises';
import { readUint64 } from '../encoding/bytes.ts';
import { VarintReader } from '../encoding/varint.ts';
import { pageBytesMax, pageRecordsMax } from '../mvcc/history.ts';
import { decodeKeyVersion, encodeInto, encodedLength } from '../mvcc/key-value.ts';
import { type Lease, wholeLease } from '../mvcc/lease-table.ts';
import { RecordCursor, recordHeaderBytes, writeRecordHeader } from '../mvcc/page.ts';
import { type BoltEntry, type BoltFile, openBolt } from './format/bolt-file.ts';
import type { Row } from './database/state-database.ts';
import {
  type Head,
  authKey,
  encodeAuthSettings,
  encodeLease,
  leaseKey,
  pageKey,
  roleKey,
  sealRow,
  userKey,
} from './format/rows.ts';
import { RowLedger } from './row-ledger.ts';
import { streamSnapshot } from './snapshot-stream.ts';

/**
 * Converts an etcd snapshot file to chunks in the format of `exportSnapshot`. Returns undefined if the file is not an
 * etcd snapshot. The file must stay open until all chunks have been read.
 */
export async function convertEtcdSnapshot(file: FileHandle): Promise<AsyncIterable<Uint8Array> | undefined> {
  const bolt = await openBolt(file);
  if (!bolt) return undefined;
  // The etcd file is read twice, because the converted snapshot begins with a header that contains totals over all
  // rows.
  const head = await headOf(bolt);
  async function* rows(from: BoltFile): AsyncGenerator<Row, void> {
    for await (const { key, value } of contentsOf(from)) yield { key, value: sealRow(key, value).value };
  }
  return streamSnapshot({ rows: () => rows(bolt) }, { head, clusterId: 0n });
}

async function headOf(bolt: BoltFile): Promise<Head> {
  const ledger = new RowLedger();
  for await (const { key, value } of contentsOf(bolt)) ledger.put(key, value);
  let lastChange = 1;
  for await (const { key } of bolt.entries('key')) lastChange = readUint64(key, 0);
  const meta = await settingsOf(bolt, 'meta');
  const compactRevision = Math.max(
    ...['scheduledCompactRev', 'finishedCompactRev'].map((name) => numberOf(meta.get(name)) ?? -1),
  );
  const index = Math.max(1, numberOf(meta.get('consistent_index')) ?? 1);
  // The revision is at least the compacted revision, because compaction may have removed the newest change if it was a
  // deletion.
  const revision = Math.max(lastChange, compactRevision);
  return { previousIndex: 0, index, term: 1, revision, compactRevision, ...ledger.totals };
}

/**
 * Yields the converted rows, without their checksums. Users and roles are copied unchanged, because both stores use the
 * same protobuf messages.
 */
async function* contentsOf(bolt: BoltFile): AsyncGenerator<Row, void> {
  const auth = await settingsOf(bolt, 'auth');
  const enabled = auth.get('authEnabled')?.[0] === 1;
  yield { key: authKey, value: encodeAuthSettings({ enabled, revision: numberOf(auth.get('authRevision')) ?? 1 }) };
  for await (const { value } of bolt.entries('lease')) {
    const lease = leaseOf(value);
    yield { key: leaseKey(lease.id), value: encodeLease(lease) };
  }
  yield* pagesOf(bolt);
  for await (const { key, value } of bolt.entries('authRoles')) yield { key: roleKey(key.toString()), value };
  for await (const { key, value } of bolt.entries('authUsers')) yield { key: userKey(key.toString()), value };
}

async function settingsOf(bolt: BoltFile, bucket: string): Promise<ReadonlyMap<string, Buffer>> {
  const settings = new Map<string, Buffer>();
  for await (const { key, value } of bolt.entries(bucket)) settings.set(key.toString(), value);
  return settings;
}

function numberOf(value: Buffer | undefined): number | undefined {
  return value && readUint64(value, 0);
}

/**
 * Decodes etcd's `leasepb.Lease`. Field 1 is the ID, field 2 the TTL, and field 3 the remaining TTL at the last
 * checkpoint.
 */
function leaseOf(bytes: Buffer): Lease {
  const reader = new VarintReader(bytes);
  const fields = new Map<number, bigint>();
  while (reader.at < bytes.length) fields.set(reader.number() >> 3, reader.id());
  const lease = wholeLease({ id: fields.get(1) ?? 0n, ttlSeconds: Number(fields.get(2) ?? 0) });
  const remainingMs = Number(fields.get(3) ?? 0) * 1000;
  return remainingMs > 0 ? { ...lease, remainingMs: Math.min(remainingMs, lease.remainingMs) } : lease;
}

async function* pagesOf(bolt: BoltFile): AsyncGenerator<Row, void> {
  let records: Buffer[] = [];
  let bytes = 0;
  for await (const change of bolt.entries('key')) {
    const record = recordOf(change);
    if (records.length === pageRecordsMax || (bytes > 0 && bytes + record.length > pageBytesMax)) {
      yield pageOf(records);
      records = [];
      bytes = 0;
    }
    records.push(record);
    bytes += record.length;
  }
  if (records.length > 0) yield pageOf(records);
}

function pageOf(records: readonly Buffer[]): Row {
  const value = Buffer.concat(records);
  const first = new RecordCursor(value);
  first.next();
  return { key: pageKey(first), value };
}

/**
 * Converts an entry of etcd's `key` bucket to a history record. The entry's key is `MAIN_SUB`, followed by `t` for a
 * deletion. The revision is taken from that key, because a deletion's value lacks it.
 */
function recordOf({ key, value }: BoltEntry): Buffer {
  const main = readUint64(key, 0);
  const version = { ...decodeKeyVersion(value), modRevision: main };
  const versionLength = encodedLength(version);
  const record = Buffer.alloc(recordHeaderBytes + versionLength);
  const header = { main, sub: readUint64(key, 9), isTombstone: key.length > 17, versionLength };
  encodeInto(record, writeRecordHeader(record, 0, header), version);
  return record;
}
