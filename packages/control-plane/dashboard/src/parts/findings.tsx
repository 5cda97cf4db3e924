/** Shows the findings of `flotilla status`, which the API server computes. */
import { type Finding, type StatusReport, describeCoverage, isWorkloadFinding } from '@flotilla/api/findings';
import type { VNode } from 'preact';
import { useContext } from 'preact/hooks';
import { findSubject } from '../server/discovery.ts';
import { getJson } from '../server/request.ts';
import { type Reader, useRepeated } from '../server/use-repeated.ts';
import { Card, withCode } from './card.tsx';
import { type Column, Table } from './list.tsx';
import { Link, Outage, Problems, State } from './marks.tsx';

const reader: Reader<StatusReport> = {
  // Poll infrequently, because each request makes every node probe its network.
  pauseMs: 15_000,
  read: async (path, { show, signal }) => show(await getJson<StatusReport>(path, signal)),
};

const columns: readonly Column<Finding>[] = [
  {
    title: 'Subject',
    cell(finding) {
      const object = findSubject(finding.subject);
      return (
        <>
          {object ? <Link to={object} /> : finding.subject}
          {finding.code !== 'not-checked' && (
            <small>{isWorkloadFinding(finding) ? 'Failing workload' : 'Cluster fault'}</small>
          )}
        </>
      );
    },
  },
  {
    title: 'Cause',
    cell: ({ code, cause }) => <State tone={code === 'not-checked' ? 'waiting' : 'bad'} word={code} why={cause} />,
  },
  { title: 'What to do', cell: ({ remedy }) => <small>{withCode(remedy)}</small> },
];

export function Findings(): VNode | null {
  const reading = useRepeated('/flotilla/status', reader);
  // Hide the previous findings while requests fail, because they may no longer be true.
  const isCurrent = !useContext(Outage) && reading.problem === undefined;
  const findings = isCurrent ? reading.value?.findings : undefined;
  if (reading.isForbidden) return null;
  return (
    <Card title="Findings">
      <Problems readings={[reading]} />
      {!findings && isCurrent && <p class="quiet">Checking the cluster…</p>}
      {findings?.length === 0 && <p class="quiet">All is well.</p>}
      {findings && findings.length > 0 && <Table columns={columns} rows={findings} keyOf={({ cause }) => cause} />}
      {findings && reading.value && <p class="quiet">{describeCoverage(reading.value)}</p>}
    </Card>
  );
}
