/**
 * The scheduler's reports about a pod: its conditions, the promised node, and events.
 *
 * Each new node changes the message of every waiting pod, so rejections come faster than they can be written. A pod has
 * at most one rejection that is being written, and one that waits; a newer rejection takes the place of the one that waits.
 */
import { type Pod, pods, timestamp } from '@flotilla/api';
import {
  type ApiClient,
  type EventRecorder,
  type ReadonlyIndexer,
  isConflict,
  isLeaderFenced,
  isNotFound,
  keyOf,
} from '@flotilla/api-client';
import { type Clock, type Logger, createBoundedMap } from '@flotilla/base';
import { leanPod } from './nodes/lean-pod.ts';

export interface PodReports {
  /** Resolves when the writes that this call began have ended. Rejects when a write is fenced. */
  unschedulable(pod: Pod, report: UnschedulableReport): Promise<void>;
  /** Drops the rejection that waits. @returns the write that is on its way, if any: it must not overtake the pod's binding */
  withdraw(pod: Pod): Promise<void> | undefined;
  scheduled(pod: Pod, node: string): void;
  failed(pod: Pod, reason: string): void;
}

export interface UnschedulableReport {
  /** The message of the condition. It changes only when the causes change. */
  readonly message: string;
  /** Advice for the event. */
  readonly hint: string | undefined;
  /** The node that was promised to the pod; null takes an earlier promise back, undefined leaves it unchanged. */
  readonly promisedNode: string | null | undefined;
}

export interface PodReportsOptions {
  readonly client: ApiClient;
  readonly podCache: ReadonlyIndexer<Pod>;
  readonly recorder: EventRecorder;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

/**
 * The most rejections that are written at the same time. More would fill the API server's queues ahead of the bindings.
 */
const writesMax = 16;
/** The most answers to writes that are kept. They are needed while the cache lags behind. */
const answersKept = 1024;
/** A message names every resource that a node lacks, and a pod may ask for thousands. */
const messageMaxLength = 16_000;

type Uid = string | undefined;

export function createPodReports(options: PodReportsOptions): PodReports {
  const { recorder, signal } = options;
  const write = rejectionWriter(options);
  /** The pod that has waited longest comes first. */
  const waiting = new Map<Uid, { readonly pod: Pod; readonly report: UnschedulableReport }>();
  const writing = new Map<Uid, Promise<void>>();

  const writeWaiting = async (): Promise<void> => {
    // The loop also handles the rejections that come while it runs.
    for (const [uid, { pod, report }] of waiting) {
      if (writing.size >= writesMax || signal.aborted) return;
      if (writing.has(uid)) continue;
      waiting.delete(uid);
      const written = write(pod, report);
      writing.set(uid, written);
      try {
        await written;
      } finally {
        // The loop takes its next rejection in the same step. Other loops have skipped this pod, and rely on this loop.
        writing.delete(uid);
      }
    }
  };
  return {
    unschedulable(pod, report) {
      const { uid } = pod.metadata;
      const { promisedNode = waiting.get(uid)?.report.promisedNode } = report;
      waiting.set(uid, {
        pod,
        report: { ...report, message: report.message.slice(0, messageMaxLength), promisedNode },
      });
      return writeWaiting();
    },
    withdraw({ metadata: { uid } }) {
      waiting.delete(uid);
      return writing.get(uid);
    },
    scheduled(pod, node) {
      const { namespace, name } = pod.metadata;
      const message = `Successfully assigned ${namespace}/${name} to ${node}`;
      recorder.record(pod, { type: 'Normal', reason: 'Scheduled', message });
    },
    failed: (pod, reason) => recorder.record(pod, { type: 'Warning', reason: 'FailedScheduling', message: reason }),
  };
}

/** Makes the function that writes one rejection: the event, and the status unless the status says the same already. */
function rejectionWriter({ client, podCache, recorder, clock, logger, signal }: PodReportsOptions) {
  const answers = createBoundedMap<Uid, { readonly revision: number; readonly status: Pod['status'] }>(answersKept);
  const revisionOf = (pod: Pod): number => Number(pod.metadata.resourceVersion);
  /** @returns undefined for a pod that is gone, or was given a node by somebody else */
  const newestOf = (pod: Pod): Pod | undefined => {
    const cached = podCache.get(keyOf(pod));
    if (!cached || cached.metadata.uid !== pod.metadata.uid || (cached.spec.nodeName ?? '') !== '') return undefined;
    const answer = answers.get(pod.metadata.uid);
    return answer && answer.revision > revisionOf(cached) ? { ...cached, status: answer.status } : cached;
  };
  return async (rejected: Pod, report: UnschedulableReport): Promise<void> => {
    const pod = newestOf(rejected);
    if (!pod) return;
    const message = report.hint === undefined ? report.message : `${report.message} ${report.hint}`;
    recorder.record(pod, { type: 'Warning', reason: 'FailedScheduling', message });
    const status = statusPatch(pod, report, clock.wallMs());
    if (!status) return;
    const { namespace, name, uid } = pod.metadata;
    const patch = { type: 'application/strategic-merge-patch+json', body: { metadata: { uid }, status } } as const;
    try {
      const answer = await client.resource(pods).patch({ namespace, name }, patch, { subresource: 'status', signal });
      answers.set(uid, { revision: revisionOf(answer), status: leanPod(answer).status });
    } catch (error) {
      if (isLeaderFenced(error)) throw error;
      if (signal.aborted || isNotFound(error) || isConflict(error)) return;
      logger.warn('failed to update the PodScheduled condition', { pod: keyOf(pod), err: error });
    }
  };
}

function statusPatch(
  { metadata: { generation: observedGeneration }, status }: Pod,
  { message, promisedNode }: UnschedulableReport,
  nowMs: number,
): object | undefined {
  const old = status?.conditions?.find((one) => one.type === 'PodScheduled' && one.status === 'False');
  const isKnown = old?.message === message && old.observedGeneration === observedGeneration;
  if (isKnown && promisedNode === undefined) return undefined;
  const lastTransitionTime = old?.lastTransitionTime ?? timestamp(nowMs);
  const condition = { type: 'PodScheduled', status: 'False', reason: 'Unschedulable', message };
  return {
    conditions: [{ ...condition, observedGeneration, lastTransitionTime }],
    ...(promisedNode !== undefined && { nominatedNodeName: promisedNode }),
  };
}
