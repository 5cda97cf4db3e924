/**
 * Runs a store member under strace and gives it large values, which it stores in separate value files. A value's
 * location may be written to LevelDB only after an `fdatasync` of the value file that contains it has returned.
 */
import fs from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import t, { type Test } from 'tap';
import { connectService, kvService, openChannel } from '@flotilla/wire';
import { missingTools } from '../../support/tools.ts';
import { type Call, readTrace } from './trace.ts';
import { startTraced, withoutSync } from './traced-members.ts';

const putCount = 60;
const valueBytes = 100_000;

async function putLargeValues(target: string): Promise<void> {
  const channel = openChannel({ target, maxReconnectBackoffMs: 100 });
  const kv = connectService(channel, kvService);
  try {
    const value = Buffer.alloc(valueBytes, 'v');
    for (let i = 0; i < putCount; i++)
      await kv.Put({ key: Buffer.from(`${i}`), value }, { waitForReady: true, timeoutMs: 60_000 });
  } finally {
    channel.close();
  }
}

interface Place {
  readonly file: string;
  readonly end: number;
  /** The time at which LevelDB wrote this location to its log. */
  readonly writtenAt: number;
}

/**
 * Some LevelDB log entries record where a page of data lies in a value file. Each begins with these bytes: the Put tag,
 * a key length of 14, and the key's prefix.
 */
const placeHead = Buffer.of(0x01, 0x0e, 0xfe, 0x70);
const keyBytes = 14;
const placeBytes = 20;

/**
 * Parses one write to LevelDB's log, and returns the locations in value files that it refers to. A location that is
 * split across two log blocks is skipped.
 */
function placesIn({ bytes, began }: Call): readonly Place[] {
  const places: Place[] = [];
  for (let at = bytes.indexOf(placeHead); at >= 0; at = bytes.indexOf(placeHead, at + 1)) {
    const value = at + 2 + keyBytes + 1;
    if (bytes[value - 1] !== placeBytes || value + placeBytes > bytes.length) continue;
    const file = `${bytes.readBigUInt64BE(value)}`.padStart(6, '0');
    const end = Number(bytes.readBigUInt64BE(value + 8)) + bytes.readUInt32BE(value + 16);
    places.push({ file: `${file}.values`, end, writtenAt: began });
  }
  return places;
}

/** Returns the time at which a value file's bytes up to `end` became durable, or Infinity if they were never synced. */
function durableAt(calls: readonly Call[], { file, end }: Place): number {
  const own = calls.filter(({ target }) => path.basename(target) === file);
  let length = 0;
  let writtenAt = Number.POSITIVE_INFINITY;
  for (const { name, result, ended } of own) {
    if (!name.includes('write') || result <= 0) continue;
    length += result;
    if (length >= end) {
      writtenAt = ended;
      break;
    }
  }
  const sync = own.find(({ name, began, result }) => name === 'fdatasync' && began >= writtenAt && result === 0);
  return sync?.ended ?? Number.POSITIVE_INFINITY;
}

async function trace(t: Test, preload?: string): Promise<{ readonly places: number; readonly early: number }> {
  const directory = await fs.mkdtemp(path.join(os.tmpdir(), 'flotilla-traced-'));
  t.teardown(() => fs.rm(directory, { recursive: true, force: true }));
  const [member] = await startTraced(directory, { count: 1, preload });
  if (!member) throw new Error('no member');
  try {
    await putLargeValues(member.target);
  } finally {
    await member.stop();
  }
  const calls = await readTrace(member.traceFile);
  const state = path.join(member.dataDir, 'state');
  const places = calls
    .filter(({ name, target }) => name === 'write' && target.startsWith(state) && target.endsWith('.log'))
    .flatMap(placesIn);
  const early = places.filter((place) => !(durableAt(calls, place) <= place.writtenAt));
  return { places: places.length, early: early.length };
}

const skip = missingTools('strace');

t.test(
  "a store member writes a large value's location to LevelDB only after syncing the value file",
  { skip },
  async (t) => {
    const { places, early } = await trace(t);
    t.ok(places > putCount / 2, `${places} places`);
    t.equal(early, 0);
  },
);

t.test(
  'when a store member runs with fsync disabled, the strace analysis flags every large value as referenced in LevelDB before it was synced',
  { skip },
  async (t) => {
    const { places, early } = await trace(t, withoutSync);
    t.ok(places > 0);
    t.equal(early, places);
  },
);
