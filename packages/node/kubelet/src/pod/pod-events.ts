/** How the kubelet tells a pod's owner what it does to the pod: events, and the reason why it fails the pod. */
import type { Pod } from '@flotilla/api';
import type { EventDraft, EventRecorder } from '@flotilla/api-client';
import { explainSystemError } from '@flotilla/base';

export type RecordPodEvent = (pod: Pick<Pod, 'metadata'>, event: EventDraft) => void;

/** The reasons of the events that report a failure of the node. Others may quote the errors of a pod's own programs. */
const nodeFailures = new Set(['Failed', 'FailedCreatePodSandBox', 'FailedMount']);

export function podEventRecorder(events: EventRecorder): RecordPodEvent {
  return ({ metadata }, event) => {
    const message = nodeFailures.has(event.reason) ? explainSystemError(event.message) : event.message;
    events.record({ apiVersion: 'v1', kind: 'Pod', metadata }, { ...event, message });
  };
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
