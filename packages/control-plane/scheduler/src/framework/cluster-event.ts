/**
 * Defines the cluster events that may make an unschedulable pod schedulable. Each plugin that can reject a pod lists
 * the events that could change its decision. A rejected pod waits in the queue until such an event occurs for one of
 * the plugins that rejected it.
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
  | NodeEvent<'nodeFeaturesChanged'>
  /**
   * The scheduler has observed that a pod is bound to a node. When a bound pod's labels or requests change, or its
   * deletion begins, two events are emitted: `podRemoved` for the old version and `podPlaced` for the new version.
   */
  | { readonly type: 'podPlaced'; readonly pod: Pod; readonly node: string }
  /** A pod no longer counts against the node that it was assigned or nominated to. */
  | {
      readonly type: 'podRemoved';
      readonly pod: Pod;
      readonly node: string;
      /** The pods nominated to the node, which have first claim on the freed capacity. */
      readonly nominated?: readonly Pod[];
    }
  | { readonly type: 'namespaceLabelsChanged' }
  /** Devices were published or deallocated, or a DeviceClass or a DeviceTaintRule changed. */
  | { readonly type: 'devicesChanged' }
  /** A PVC, PersistentVolume, StorageClass, CSIDriver, CSINode or CSIStorageCapacity was added or changed. */
  | { readonly type: 'storageChanged'; readonly object: KubeObject };

export type ClusterEventType = ClusterEvent['type'];

/**
 * Decides whether an event could make a rejected pod schedulable. A false positive wastes one scheduling cycle; a false
 * negative delays the pod by up to five minutes. The node table already reflects the event when the hint is called.
 */
export type QueueingHint<T extends ClusterEventType> = (
  pod: Pod,
  event: Extract<ClusterEvent, { readonly type: T }>,
  nodes: NodeTable,
) => boolean;

/** A queueing hint that can be used for any type of node event. */
export type NodeHint = (pod: Pod, event: { readonly node: Node }, nodes: NodeTable) => boolean;

export type EventsOfInterest = { readonly [T in ClusterEventType]?: QueueingHint<T> };

const always = (): boolean => true;

/**
 * The default for a plugin that does not declare `events`: every cluster event requeues the pods that the plugin
 * rejected.
 */
export const everyEvent: Required<EventsOfInterest> = {
  nodeAdded: always,
  nodeRemoved: always,
  nodeTaintsChanged: always,
  nodeLabelsChanged: always,
  nodeAllocatableChanged: always,
  nodeSchedulableChanged: always,
  nodeFeaturesChanged: always,
  podPlaced: always,
  podRemoved: always,
  namespaceLabelsChanged: always,
  devicesChanged: always,
  storageChanged: always,
};
