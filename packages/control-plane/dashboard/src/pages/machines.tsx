/** The page that shows the cluster's machines and store members, like `flotilla status`. */
import type { Node } from '@flotilla/api';
import { nodeReport } from '@flotilla/api/metadata-keys';
import type { VNode } from 'preact';
import { capacityText } from '../objects/amounts.ts';
import { Card } from '../parts/card.tsx';
import { type Column, List, linkColumn, stateColumn } from '../parts/list.tsx';
import { Age } from '../parts/marks.tsx';
import { Members } from '../parts/members.tsx';
import { useObjects } from '../server/use-objects.ts';

const columns: readonly Column<Node>[] = [
  linkColumn,
  stateColumn,
  { title: 'Address', cell: ({ status }) => status?.addresses?.find(({ type }) => type === 'InternalIP')?.address },
  { title: 'Capacity', isDetail: true, cell: ({ status }) => capacityText(status?.capacity) },
  {
    title: 'Version',
    isDetail: true,
    cell: ({ status }) => (
      <>
        {status?.nodeInfo?.kubeletVersion}
        <small>
          {status?.nodeInfo?.operatingSystem}/{status?.nodeInfo?.architecture}
        </small>
      </>
    ),
  },
];

const expiryOf = ({ metadata }: Node): string | undefined => metadata.annotations?.[nodeReport.certificatesExpire];

/** Additional columns for data that only machines set up with `flotilla init` or `flotilla join` report. */
const reportColumns: readonly Column<Node>[] = [
  {
    title: 'Role',
    cell: ({ metadata }) =>
      metadata.labels?.['node-role.kubernetes.io/control-plane'] === undefined ? 'worker' : 'server',
  },
  { title: 'Certificates expire', isDetail: true, cell: (node) => expiryOf(node)?.slice(0, 10) },
  {
    title: 'Last snapshot',
    isDetail: true,
    cell: ({ metadata }) => <Age since={metadata.annotations?.[nodeReport.lastSnapshot]} />,
  },
];

export function MachinesPage(): VNode {
  const nodes = useObjects('Node');
  const report = useObjects('ConfigMap', { namespace: 'kube-system', fields: { 'metadata.name': 'flotilla-status' } })
    .value?.[0];
  const lastBackup = report?.data?.['lastBackup'];
  return (
    <>
      <List
        title="Machines"
        objects={nodes.value ?? []}
        columns={nodes.value?.some(expiryOf) ? [...columns, ...reportColumns] : columns}
        readings={[nodes]}
        empty="No machine has joined."
      />
      <Members />
      {report && (
        <Card title="Last backup">
          {lastBackup ? (
            <p>
              <Age since={lastBackup} /> ago
            </p>
          ) : (
            <p>
              None. <code>flotilla backup</code> on a server writes one.
            </p>
          )}
        </Card>
      )}
    </>
  );
}
