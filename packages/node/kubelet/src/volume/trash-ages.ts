/**
 * Measures how long each entry has been in the trash while a kubelet was running. The date can't be used for that: a boot
 * with a wrong clock looks just like a long absence, and would expire everything.
 *
 * The ages are saved in one file beside the volumes, which the nodes of a local cluster share. Each keeps the greater of
 * its own and the saved age, so no time counts twice. Losing the file only delays expiry.
 */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Clock, errorCodeOf, isRecord, tolerate } from '@flotilla/base';
import { listTrash } from '@flotilla/linux';

/** Maps the directories in the trash to their ages in milliseconds. */
export type TrashAges = ReadonlyMap<string, number>;

const saveEveryMs = 60_000;
const agesFile = (root: string): string => join(root, '.trash-ages');

/** Returns the saved ages, which lag by up to a minute. */
export function readTrashAges(root: string): TrashAges {
  try {
    const saved: unknown = JSON.parse(readFileSync(agesFile(root), 'utf8'));
    return new Map(Object.entries(isRecord(saved) ? saved : {}).map(([name, ageMs]) => [name, Number(ageMs) || 0]));
  } catch (error) {
    if (error instanceof SyntaxError || errorCodeOf(error) === 'ENOENT') return new Map();
    throw error;
  }
}

/** Returns a function that brings the ages up to date, and returns them. */
export function trackTrashAges(root: string, clock: Clock): () => TrashAges {
  let ages: TrashAges = new Map();
  let updatedMs = clock.monotonicMs();
  return () => {
    const [saved, elapsedMs] = [readTrashAges(root), clock.monotonicMs() - updatedMs];
    const ageOf = (name: string): number => Math.max((ages.get(name) ?? -elapsedMs) + elapsedMs, saved.get(name) ?? 0);
    ages = new Map(listTrash(root).map(({ directory }) => [directory, ageOf(directory)]));
    updatedMs += elapsedMs;
    if (ages.size === 0 && saved.size > 0) rmSync(agesFile(root), { force: true });
    if ([...ages].some(([name, ageMs]) => ageMs - (saved.get(name) ?? 0) >= saveEveryMs)) saveAges(root, ages);
    return ages;
  };
}

function saveAges(root: string, ages: TrashAges): void {
  // A full disk must not stop the purge.
  tolerate(['ENOSPC', 'EDQUOT'], () => writeFileSync(agesFile(root), JSON.stringify(Object.fromEntries(ages))));
}
