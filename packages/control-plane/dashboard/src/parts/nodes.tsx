/**
 * A table of the nodes, with each node's pods and the share of its allocatable CPU and memory that those pods request.
 */
import type { Node } from '@flotilla/api';
import type { VNode } from 'preact';
import { parseAmount, sumPodRequests, resourceNames, resourceTitles } from '../objects/amounts.ts';
import { podsByNode } from '../objects/holdings.ts';
import { useObjects } from '../server/use-objects.ts';
import { type Column, List, linkColumn, stateColumn } from './list.tsx';
import { Meter, Squares } from './marks.tsx';

export function Nodes(): VNode {
  const [nodes, pods] = [useObjects('Node'), useObjects('Pod')];
  const held = podsByNode(pods.value ?? []);
  const shares = resourceNames.map((resource): Column<Node> => ({
    title: `${resourceTitles[resource]} requested`,
    isDetail: true,
    cell: ({ metadata, status }) =>
      pods.value && (
        <Meter
          part={sumPodRequests(held.get(metadata.name) ?? [], resource)}
          whole={parseAmount(status?.allocatable?.[resource])}
          resource={resource}
        />
      ),
  }));
  return (
    <List<Node>
      title="Nodes"
      objects={nodes.value ?? []}
      columns={[
        linkColumn,
        stateColumn,
        ...shares,
        { title: 'Pods', cell: ({ metadata }) => <Squares pods={held.get(metadata.name)} /> },
      ]}
      readings={[nodes, pods]}
      rowsPerPage={20}
      empty="No node has joined."
    />
  );
}
