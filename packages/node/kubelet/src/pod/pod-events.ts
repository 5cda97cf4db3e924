/**
 * Defines how the kubelet reports its actions to a pod's owner: through Events, and through the reason with which it
 * fails a pod.
 */
import type { Pod } from '@flotilla/api';
import type { EventDraft, EventRecorder } from '@flotilla/api-client';
import { explainSystemError } from '@flotilla/base';

export type RecordPodEvent = (pod: Pick<Pod, 'metadata'>, event: EventDraft) => void;

/**
 * The Event reasons that report a failure on the node. In these Events, the kubelet adds an explanation to any system
 * error in the message. It does not do that for other Events, because they may quote errors from the pod's own
 * programs.
 */
const nodeFailures = new Set(['Failed', 'FailedCreatePodSandBox', 'FailedMount']);

export function podEventRecorder(events: EventRecorder): RecordPodEvent {
  return ({ metadata }, event) => {
    const message = nodeFailures.has(event.reason) ? explainSystemError(event.message) : event.message;
    events.record({ apiVersion: 'v1', kind: 'Pod', metadata }, { ...event, message });
  };
}

/**
 * The reason and message with which the kubelet rejects or kills a pod. They appear in an Event and in the pod's
 * status.
 */
export interface PodFailure {
  readonly reason: string;
  readonly message: string;
  /**
   * If true, the pod gets the `DisruptionTarget` condition, so that a controller that counts pod failures can ignore
   * this failure.
   */
  readonly isDisruption?: boolean;
}

/** The kubelet's decision to terminate a pod, for an eviction or a node shutdown. */
export interface KillRequest {
  readonly failure: PodFailure;
  /** The maximum termination grace period in seconds. The pod's own grace period applies if it is shorter. */
  readonly graceSeconds: number;
}
