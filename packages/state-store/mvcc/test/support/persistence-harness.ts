/** Helpers for persistence tests: they open states on disk or in memory, and generate entries to apply to them. */
import fc from 'fast-check';
import { systemClock } from '@flotilla/base';
import {
  type IncomingSnapshot,
  type OpenStateOptions,
  type OpenedState,
  type Store,
  createMemoryDatabases,
  createMemoryStateDirectory,
  createStore,
  hashState,
  openState,
} from '@flotilla/mvcc';
import { operation, write } from './operations.ts';
import { applyData, checkOperation, entryData, encodeOperation, nextEntry } from './server.ts';
import { createTestClock } from './test-clock.ts';

export const identity = { clusterId: 77n, memberId: 5n };

export function optionsFor(directory: string, more: Partial<OpenStateOptions> = {}): OpenStateOptions {
  const onFailure = (error: unknown): void => {
    throw error;
  };
  return { directory, ...identity, clock: systemClock, onFailure, ...more };
}

/** Creates an in-memory disk on which a state can be opened repeatedly, and corrupted between openings. */
export function createMachine() {
  const databases = createMemoryDatabases();
  const directory = createMemoryStateDirectory('/state', databases);
  const open = (more: Partial<OpenStateOptions> = {}) =>
    openState(
      optionsFor('/state', {
        openDatabase: databases.open,
        openDirectory: () => directory,
        clock: createTestClock(),
        ...more,
      }),
    );
  const batches = () => databases.batches.get('/state/generation-000001') ?? [];
  return { databases, directory, open, batches };
}

/** Finishes receiving a snapshot and returns the new state. */
export async function finished(incoming: IncomingSnapshot): Promise<OpenedState> {
  let replaced: OpenedState | undefined;
  await incoming.finish((opened) => {
    replaced = opened;
  });
  if (!replaced) throw new Error('finish() did not provide a new state');
  return replaced;
}

/** Applies an entry without computing its answer, which would cost more than the entry itself. */
function applyAsFollower(store: Store, data: Uint8Array): void {
  store.apply([nextEntry(store, data)], () => false);
}

/** Generates `count` random operations, and returns the log entry data for those that are valid and need an entry. */
export function sampleEntries(count: number, seed: number): Uint8Array[] {
  const reference = createStore();
  const entries: Uint8Array[] = [];
  for (const operationAt of fc.sample(fc.oneof(operation, write), { seed, numRuns: count })) {
    const asked = operationAt(reference.revision);
    const data = checkOperation(asked) ? undefined : encodeOperation(asked);
    if (!data) continue;
    applyAsFollower(reference, data);
    entries.push(data);
  }
  return entries;
}

export function applyAll(store: Store, entries: readonly Uint8Array[]): void {
  for (const data of entries) applyData(store, data);
}

/** Returns the state hash of a new in-memory store after it has applied the first `count` entries. */
export function hashAfter(entries: readonly Uint8Array[], count: number): number {
  const store = createStore();
  for (const data of entries.slice(0, count)) applyAsFollower(store, data);
  return hashState(store);
}

export const put = (key: string, value = 'v', lease = 0) =>
  entryData('put', { key: Buffer.from(key), value: Buffer.from(value), lease });

export async function applyAndFlush({ store, state }: OpenedState, entries: readonly Uint8Array[]): Promise<void> {
  applyAll(store, entries);
  state.logSyncedTo(store.appliedIndex);
  await state.flush();
}
