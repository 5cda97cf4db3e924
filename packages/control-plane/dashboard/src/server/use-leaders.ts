/**
 * Hooks that read the store members and the leader elections from two endpoints that only Flotilla's API server has.
 */
import type { ElectionReport, ElectionStatus, StoreMembers } from '@flotilla/api';
import type { Health } from '../objects/health.ts';
import { getJson } from './request.ts';
import { type Reader, type Reading, useRepeated } from './use-repeated.ts';

interface Store extends StoreMembers {
  /** Recent samples of the store's writes per second, oldest first. */
  readonly rates: readonly { readonly atMs: number; readonly value: number | undefined }[];
}

const historyMs = 120_000;

const storeReader: Reader<Store> = {
  pauseMs: 1_000,
  async read(path, { show, signal, previous }) {
    const store = await getJson<StoreMembers>(path, signal);
    const atMs = Date.now();
    const rates = previous?.rates.filter((rate) => rate.atMs > atMs - historyMs) ?? [];
    const last = rates.at(-1);
    // No rate is computed from a previous revision of 0, which the server reports while no store member responds.
    const value =
      last && previous?.revision
        ? (1_000 * Math.max(0, store.revision - previous.revision)) / (atMs - last.atMs)
        : undefined;
    show({ ...store, rates: [...rates, { atMs, value }] });
  },
};

export const useStore = (): Reading<Store> => useRepeated('/flotilla/members', storeReader);

const electionsReader: Reader<ElectionReport> = {
  pauseMs: 1_000,
  read: async (path, { show, signal }) => show(await getJson<ElectionReport>(path, signal)),
};

export function useElections(): Reading<ElectionReport> {
  return useRepeated('/flotilla/elections', electionsReader);
}

/**
 * Returns true if the election's leader has failed, or if the election belongs to the store or a control plane
 * component and has no leader.
 */
export function lacksLeader({ name, method, state }: ElectionStatus): boolean {
  return state === 'vacant' ? method === 'raft' || name.startsWith('kube-') : state !== 'leading';
}

export function leaderHealth({ holder, state }: ElectionStatus): Health {
  if (state === 'leading') return { tone: 'good', word: holder };
  if (state === 'vacant') return { tone: 'waiting', word: 'nobody' };
  const what = state === 'disconnected' ? 'has disconnected' : 'has stopped renewing its lease';
  return { tone: 'bad', word: 'nobody', why: `${holder} ${what}` };
}
