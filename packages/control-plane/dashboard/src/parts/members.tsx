/** Shows the store members, with each member's role and replication lag, and a chart of the write rate. */
import type { StoreMember } from '@flotilla/api';
import type { VNode } from 'preact';
import type { Health } from '../objects/health.ts';
import { useStore } from '../server/use-leaders.ts';
import { Chart } from './chart.tsx';
import { type Column, Table } from './list.tsx';
import { Problems, State } from './marks.tsx';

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
  const reading = useStore();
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
