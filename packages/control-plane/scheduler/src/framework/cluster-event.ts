/**
 * Changes in a cluster that may make an unschedulable pod schedulable. A plugin that can reject a pod names the events
 * that could change its answer; a rejected pod waits until one of its rejecting plugins' events comes.
 */
import type { KubeObject, Node, Pod } from '@flotilla/api';
import type { NodeTable } from '../nodes/node-table.ts';

export interface NodeEvent<T extends string> {
  readonly type: T;
  readonly node: Node;
}

export type ClusterEvent =
  | NodeEvent<'nodeAdded'>
  | NodeEvent<'nodeRemoved'>
  | NodeEvent<'nodeTaintsChanged'>
  | NodeEvent<'nodeLabelsChanged'>
  | NodeEvent<'nodeAllocatableChanged'>
  | NodeEvent<'nodeSchedulableChanged'>
  /**
   * The store shows a pod on a node. A placed pod whose labels or requests change, or whose deletion begins, produces
   * two events: its old version is removed, and its new version is placed.
   */
  | { readonly type: 'podPlaced'; readonly pod: Pod; readonly node: string }
  /** A pod is no longer accounted to its assigned or nominated node. */
  | {
      readonly type: 'podRemoved';
      readonly pod: Pod;
      readonly node: string;
      /** The pods nominated to the node, which have first claim on the freed capacity. */
      readonly nominated?: readonly Pod[];
    }
  | { readonly type: 'namespaceLabelsChanged' }
  /** A PVC, PersistentVolume, StorageClass, CSIDriver, CSINode or CSIStorageCapacity was added or changed. */
  | { readonly type: 'storageChanged'; readonly object: KubeObject };

export type ClusterEventType = ClusterEvent['type'];

/**
 * Decides whether an event could make a pod schedulable. A false positive costs a cycle; a false negative costs up to
 * five minutes. The table already includes the event.
 */
export type QueueingHint<T extends ClusterEventType> = (
  pod: Pod,
  event: Extract<ClusterEvent, { readonly type: T }>,
  nodes: NodeTable,
) => boolean;

/** A hint for any event about a node. */
export type NodeHint = (pod: Pod, event: { readonly node: Node }, nodes: NodeTable) => boolean;

export type EventsOfInterest = { readonly [T in ClusterEventType]?: QueueingHint<T> };

const always = (): boolean => true;

/** The events of a plugin that does not name its own. */
export const everyEvent: Required<EventsOfInterest> = {
  nodeAdded: always,
  nodeRemoved: always,
  nodeTaintsChanged: always,
  nodeLabelsChanged: always,
  nodeAllocatableChanged: always,
  nodeSchedulableChanged: always,
  podPlaced: always,
  podRemoved: always,
  namespaceLabelsChanged: always,
  storageChanged: always,
};
