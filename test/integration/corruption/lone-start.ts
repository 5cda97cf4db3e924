/**
 * Starts a store member on a data directory while no other member is reachable, and reports the term, vote, log and
 * state that it recovered.
 */
import {
  ClientBudget,
  errorCodeOf,
  createManualClock,
  errorMessageOf,
  seededRandomness,
  silentLogger,
} from '@flotilla/base';
import {
  type MemberEnvironment,
  storeSettings,
  createStoreMetrics,
  createSystemFiles,
  startMember,
} from '@flotilla/store-server';
import type { MemberPlan } from '@flotilla/store-server/test/support/cluster';
import { type Entry, type RaftOptions, createRaft } from '@flotilla/raft';
import { hashState } from '@flotilla/mvcc';

export interface Started {
  readonly kind: 'started';
  readonly term: number;
  readonly vote: bigint;
  /** The index of the last entry in the member's log. */
  readonly lastIndex: number;
  /** The entries in the member's log, from its compaction point onward. */
  readonly entries: readonly Entry[];
  readonly appliedIndex: number;
  readonly stateHash: number;
}

export type LoneStart =
  | Started
  | { readonly kind: 'refused'; readonly code: string | undefined; readonly message: string };

export async function startAlone(plan: MemberPlan, directory: string): Promise<LoneStart> {
  let found: RaftOptions | undefined;
  const failures: Error[] = [];
  const environment: MemberEnvironment = {
    // The manual clock never advances, so the member never starts an election.
    clock: createManualClock(),
    randomness: seededRandomness(1),
    logger: silentLogger,
    files: createSystemFiles(),
    metrics: createStoreMetrics(),
    clientBudget: new ClientBudget({ maxBytes: 32 * 1024 * 1024, clock: createManualClock() }),
    endOfIteration: (callback) => void setImmediate(callback),
    soon: (callback) => void setImmediate(callback),
    createRaft(options) {
      found = options;
      return createRaft(options);
    },
    startTransport: () => ({
      setPeers: () => undefined,
      send: () => undefined,
      sendSnapshot: () => Promise.reject(new Error('nobody is there')),
      ask: () => Promise.reject(new Error('nobody is there')),
      introduce: () => Promise.reject(new Error('nobody is there')),
      connected: () => false,
      close: () => Promise.resolve(),
    }),
    onFailure: (error) => failures.push(error),
  };
  try {
    const member = await startMember(storeSettings({ ...plan.options, 'data-dir': directory }), environment);
    const { store } = member.machine;
    const told = { appliedIndex: store.appliedIndex, stateHash: hashState(store) };
    await member.close();
    if (failures[0]) throw failures[0];
    return { kind: 'started', ...told, ...believed(found) };
  } catch (error) {
    return { kind: 'refused', code: errorCodeOf(error), message: errorMessageOf(error) };
  }
}

function believed(options: RaftOptions | undefined): Pick<Started, 'term' | 'vote' | 'lastIndex' | 'entries'> {
  const { hardState, entries = [], snapshot } = options?.initial ?? {};
  return {
    term: hardState?.term ?? 0,
    vote: hardState?.vote ?? 0n,
    lastIndex: entries.at(-1)?.index ?? snapshot?.index ?? 0,
    entries,
  };
}
