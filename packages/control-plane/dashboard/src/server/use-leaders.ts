/** The members of the store and the elections, from the two paths that only Flotilla's API server has. */
import type { ElectionReport, ElectionStatus, StoreMembers } from '@flotilla/api';
import type { Health } from '../objects/health.ts';
import { getJson } from './request.ts';
import { type Reader, type Reading, useRepeated } from './use-repeated.ts';

interface Store extends StoreMembers {
  /** Writes per second, oldest first. */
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
    // The revision is 0 while no member answers.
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

/** True if a holder has failed, or if one of the cluster's own components has no leader. */
export function lacksLeader({ name, method, state }: ElectionStatus): boolean {
  return state === 'vacant' ? method === 'raft' || name.startsWith('kube-') : state !== 'leading';
}

export function leaderHealth({ holder, state }: ElectionStatus): Health {
  if (state === 'leading') return { tone: 'good', word: holder };
  if (state === 'vacant') return { tone: 'waiting', word: 'nobody' };
  const what = state === 'disconnected' ? 'has disconnected' : 'has stopped renewing its lease';
  return { tone: 'bad', word: 'nobody', why: `${holder} ${what}` };
}
