/** Every election: who leads it, and who has led it lately. */
import type { ElectionReport, ElectionStatus } from '@flotilla/api';
import type { VNode } from 'preact';
import type { Health } from '../objects/health.ts';
import { getJson } from '../server/request.ts';
import { type Reader, type Reading, useRepeated } from '../server/use-repeated.ts';
import { type Column, Table } from './list.tsx';
import { Age, Problems, State } from './marks.tsx';

const electionsReader: Reader<ElectionReport> = {
  pauseMs: 1_000,
  read: async (path, { show, signal }) => show(await getJson<ElectionReport>(path, signal)),
};

const methods: Readonly<Record<ElectionStatus['method'], string>> = {
  raft: "among the store's members",
  fenced: 'fenced, over gRPC',
  lease: 'by a Lease, without a fence',
};

function leaderHealth({ holder, state }: ElectionStatus): Health {
  if (state === 'leading') return { tone: 'good', word: holder };
  if (state === 'vacant') return { tone: 'waiting', word: 'nobody' };
  const what = state === 'disconnected' ? 'has disconnected' : 'has stopped renewing its lease';
  return { tone: 'bad', word: 'nobody', why: `${holder} ${what}` };
}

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

export function useElections(): Reading<ElectionReport> {
  return useRepeated('/flotilla/elections', electionsReader);
}

/** True if a holder has failed, or if one of the cluster's own components has no leader. */
export function lacksLeader({ name, method, state }: ElectionStatus): boolean {
  return state === 'vacant' ? method === 'raft' || name.startsWith('kube-') : state !== 'leading';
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
