/** The members of the store: which one leads, how far each is behind, and how much is written. */
import type { StoreMember, StoreMembers } from '@flotilla/api';
import type { VNode } from 'preact';
import type { Health } from '../objects/health.ts';
import { getJson } from '../server/request.ts';
import { type Reader, useRepeated } from '../server/use-repeated.ts';
import { Chart } from './chart.tsx';
import { type Column, Table } from './list.tsx';
import { Problems, State } from './marks.tsx';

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

const tones: Readonly<Record<StoreMember['role'], Health['tone']>> = {
  leader: 'good',
  follower: 'done',
  learner: 'done',
  'no leader': 'waiting',
  down: 'bad',
};

const columns: readonly Column<StoreMember>[] = [
  {
    title: 'Member',
    cell: ({ name, endpoint }) => (
      <>
        {name}
        <small>{endpoint}</small>
      </>
    ),
  },
  { title: 'Role', cell: ({ role, problem }) => <State tone={tones[role]} word={role} why={problem} /> },
  { title: 'Lag', cell: ({ lagEntries }) => lagEntries },
  { title: 'Term', isDetail: true, cell: ({ term }) => term },
];

export function Members(): VNode {
  const reading = useRepeated('/flotilla/members', storeReader);
  return (
    <section aria-label="Store">
      <h2>Store</h2>
      <Problems readings={[reading]} />
      {reading.value && (
        <div class="halves">
          <Table columns={columns} rows={reading.value.members} keyOf={({ endpoint }) => endpoint} />
          <Chart points={reading.value.rates} minTop={5} format={String}>
            <span class="used">Writes per second</span>
            <span>revision {reading.value.revision.toLocaleString('en')}</span>
          </Chart>
        </div>
      )}
    </section>
  );
}
