/** The nodes, each with its pods and the share of its room that they request. */
import type { Node, Pod } from '@flotilla/api';
import type { VNode } from 'preact';
import { amountOf, podsByNode, requested } from '../objects/holdings.ts';
import type { Reading } from '../server/use-repeated.ts';
import { type Column, List, nameColumn, stateColumn } from './list.tsx';
import { Squares } from './marks.tsx';

export function Nodes({
  nodes,
  pods,
}: {
  readonly nodes: Reading<readonly Node[]>;
  readonly pods: readonly Pod[];
}): VNode {
  const held = podsByNode(pods);
  const share = (title: string, resource: 'cpu' | 'memory'): Column<Node> => ({
    title,
    isDetail: true,
    cell({ metadata, status }) {
      const capacity = amountOf(status?.allocatable?.[resource]);
      const taken = capacity === 0 ? 0 : requested(held.get(metadata.name) ?? [], resource) / capacity;
      return (
        <label>
          <progress value={taken} /> {Math.round(100 * taken)} %
        </label>
      );
    },
  });
  const columns: readonly Column<Node>[] = [
    nameColumn,
    stateColumn,
    share('CPU requested', 'cpu'),
    share('Memory requested', 'memory'),
    { title: 'Pods', cell: ({ metadata }) => <Squares pods={held.get(metadata.name)} /> },
  ];
  return (
    <List
      title="Nodes"
      objects={nodes.value ?? []}
      columns={columns}
      readings={[nodes]}
      rowsPerPage={20}
      empty="No node has joined."
    />
  );
}
