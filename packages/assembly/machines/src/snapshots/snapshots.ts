/** Takes snapshots of the store, and manages the snapshot schedule that all servers share. */
import { rmSync, statfsSync } from 'node:fs';
import { dirname } from 'node:path';
import { configMaps } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { OperatingError, durationMs, limitStalls, systemClock, withAnySignal, writeFileDurably } from '@flotilla/base';
import { snapshotStatus } from '@flotilla/store-server';
import type { EtcdClient } from '@flotilla/store-client';
import { snapshotSchedule } from '../trust/objects.ts';
import type { Snapshot } from './snapshot-files.ts';

export interface Schedule {
  /** The time between scheduled snapshots, as a Go duration. `0` disables scheduled snapshots. */
  readonly interval: string;
  /** Number of scheduled snapshots that each server keeps. */
  readonly retention: number;
}

const defaultSchedule: Schedule = { interval: '6h', retention: 8 };

/** The disk space that must remain free after a snapshot, so that the store itself does not run out of space. */
const spareBytes = 64 * 1024 ** 2;
const stallMs = 10 * 60_000;

export async function readSchedule(api: ApiClient, signal: AbortSignal): Promise<Schedule> {
  const { data = {} } = (await unlessNotFound(api.resource(configMaps).get(snapshotSchedule, { signal }))) ?? {};
  return checkedSchedule({ ...defaultSchedule, ...data });
}

/**
 * Validates a snapshot schedule, and converts its retention to a number.
 * @throws OperatingError `INVALID_SCHEDULE` if the interval or the retention is invalid
 */
function checkedSchedule(given: { readonly interval: string; readonly retention: number | string }): Schedule {
  const invalid = (problem: string) =>
    new OperatingError('INVALID_SCHEDULE', `the snapshot schedule is invalid: ${problem}`);
  const [{ interval }, retention] = [given, Number(given.retention)];
  const intervalMs = durationMs(interval);
  if (intervalMs === undefined || (intervalMs !== 0 && intervalMs < 60_000)) {
    throw invalid(`the interval "${interval}" is neither 0 nor a duration of 1m or more`);
  }
  if (!Number.isSafeInteger(retention) || retention < 1)
    throw invalid(`the retention "${given.retention}" is not a positive number`);
  return { interval, retention };
}

/**
 * Updates the given fields of the snapshot schedule.
 * @returns the complete new schedule
 * @throws OperatingError `INVALID_SCHEDULE` if a value is invalid
 */
export async function changeSchedule(
  api: ApiClient,
  { interval, retention }: { readonly interval?: string; readonly retention?: string },
  signal: AbortSignal,
): Promise<Schedule> {
  const data = { ...(interval !== undefined && { interval }), ...(retention !== undefined && { retention }) };
  checkedSchedule({ ...defaultSchedule, ...data });
  await api
    .resource(configMaps)
    .patch(snapshotSchedule, { type: 'application/merge-patch+json', body: { data } }, { signal });
  return await readSchedule(api, signal);
}

/**
 * Saves and verifies a snapshot of the store member at the client's first endpoint. The snapshot contains all writes
 * that were acknowledged before the call.
 * @returns the snapshot's revision
 * @throws OperatingError `NO_SPACE`, `STORE_BEHIND`, `SNAPSHOT_DAMAGED`, and the client's errors if the store has no
 *   quorum
 */
export async function saveSnapshot(etcd: EtcdClient, file: string, signal: AbortSignal): Promise<number> {
  const [own = ''] = etcd.endpoints;
  const { header } = await etcd.kv.range({ key: '/', countOnly: true }, { signal });
  const { dbSizeInUseBytes } = await etcd.maintenance.status(own, { signal });
  const { bavail, bsize } = statfsSync(dirname(file));
  if (bavail * bsize < dbSizeInUseBytes + spareBytes)
    throw new OperatingError('NO_SPACE', `the disk is too full for ${file}`);
  const ended = new AbortController();
  await withAnySignal([signal, ended.signal], (streaming) => {
    const chunks = etcd.maintenance.snapshot(own, { signal: streaming })[Symbol.asyncIterator]();
    const writing = writeFileDurably(file, limitStalls(chunks, systemClock, stallMs), { temporary: `${file}.part` });
    return writing.finally(() => ended.abort());
  });
  try {
    const { revision } = await snapshotStatus(file);
    if (revision >= header.revision) return revision;
    throw new OperatingError(
      'STORE_BEHIND',
      "this server's member lags behind the others: try again, or on another server",
    );
  } catch (error) {
    rmSync(file);
    throw error;
  }
}

/**
 * Decides whether a snapshot is due, and which snapshots have expired. Saved snapshots play no part. Snapshots dated in
 * the future, which come from a wrong clock, do not count as recent and expire first.
 *
 * A jump of the clock makes a snapshot due early, and leaves a gap between two dates. One more snapshot is kept for each
 * gap, so that the jump expires nothing.
 */
export function planSnapshots(
  all: readonly Snapshot[],
  { interval, retention }: Schedule,
  nowMs: number,
): { readonly isDue: boolean; readonly expired: readonly Snapshot[] } {
  const intervalMs = durationMs(interval) ?? 0;
  if (intervalMs === 0) return { isDue: false, expired: [] };
  const snapshots = all.filter(({ isSaved }) => !isSaved);
  const past = snapshots.filter(({ takenMs }) => takenMs <= nowMs);
  const future = snapshots.filter(({ takenMs }) => takenMs > nowMs);
  const isDue = past.every(({ takenMs }) => nowMs - takenMs >= intervalMs);
  const gaps = snapshots.filter(({ takenMs }, i) => takenMs - (snapshots[i - 1]?.takenMs ?? takenMs) > 2 * intervalMs);
  const kept = retention + Math.min(gaps.length, retention);
  return { isDue, expired: isDue ? [] : [...future, ...past].slice(0, -kept) };
}
