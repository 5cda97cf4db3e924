/** A table of all leader elections, with each election's current leader and its recent leader changes. */
import type { ElectionStatus } from '@flotilla/api';
import type { VNode } from 'preact';
import { leaderHealth, useElections } from '../server/use-leaders.ts';
import { type Column, Table } from './list.tsx';
import { Age, Problems, State } from './marks.tsx';

const methods: Readonly<Record<ElectionStatus['method'], string>> = {
  raft: "among the store's members",
  fenced: 'fenced, over gRPC',
  lease: 'by a Lease, without a fence',
};

function columns({ isCurrent }: { readonly isCurrent: boolean }): readonly Column<ElectionStatus>[] {
  return [
    {
      title: 'Election',
      cell: ({ name, method }) => (
        <>
          {name}
          <small>{methods[method]}</small>
        </>
      ),
    },
    {
      title: 'Leader',
      cell: (election) => (isCurrent ? <State {...leaderHealth(election)} /> : <State tone="done" word="unknown" />),
    },
    { title: 'Candidates', isDetail: true, cell: ({ candidates }) => candidates },
    {
      title: 'Recent changes',
      cell: ({ changes }) =>
        changes.map(({ time, holder }) => (
          <small key={time}>
            {holder || 'nobody'}, <Age since={time} /> ago
          </small>
        )),
    },
  ];
}

export function Elections(): VNode {
  const reading = useElections();
  return (
    <section aria-label="Elections">
      <h2>Elections</h2>
      <Problems readings={[reading]} />
      {reading.value && (
        <Table
          columns={columns({ isCurrent: reading.problem === undefined })}
          rows={reading.value.elections}
          keyOf={({ name }) => name}
        />
      )}
    </section>
  );
}
