/** How the kubelet tells a pod's owner what it does to the pod: events, and the reason why it fails the pod. */
import type { Pod } from '@flotilla/api';
import type { EventDraft, EventRecorder } from '@flotilla/api-client';

export type RecordPodEvent = (pod: Pick<Pod, 'metadata'>, event: EventDraft) => void;

export function podEventRecorder(events: EventRecorder): RecordPodEvent {
  return ({ metadata }, event) => events.record({ apiVersion: 'v1', kind: 'Pod', metadata }, event);
}

/** Why the kubelet rejects or kills a pod. It goes into an event and into the pod's status. */
export interface PodFailure {
  readonly reason: string;
  readonly message: string;
  /** Sets the `DisruptionTarget` condition, so that a controller that counts failures may ignore this one. */
  readonly isDisruption?: boolean;
}

/** The kubelet's decision to terminate a pod, for an eviction or a node shutdown. */
export interface KillRequest {
  readonly failure: PodFailure;
  /** Caps the pod's own grace period. */
  readonly graceSeconds: number;
}
