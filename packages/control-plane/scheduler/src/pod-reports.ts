/**
 * Reports scheduling results for a pod by writing its PodScheduled condition, its nominated node and Events.
 *
 * Adding a node changes the message of every pending pod, so rejections can be produced faster than they can be
 * written. Each pod therefore has at most one report in flight and one queued. A newer report replaces the queued one.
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
  /**
   * Reports that a pod is unschedulable. The promise resolves when the writes that this call started have finished, and
   * rejects if a write is fenced because leadership was lost.
   */
  unschedulable(pod: Pod, report: UnschedulableReport): Promise<void>;
  /**
   * Discards the pod's queued unschedulable report.
   * @returns the status write that is in flight, if any. The caller must await it so that it cannot be applied after
   *   the pod's binding.
   */
  withdraw(pod: Pod): Promise<void> | undefined;
  scheduled(pod: Pod, node: string): void;
  failed(pod: Pod, reason: string): void;
}

export interface UnschedulableReport {
  /** The message for the PodScheduled condition. It changes only when the rejection reasons change. */
  readonly message: string;
  /** Advice on how to make the pod fit, which is appended to the Event's message. */
  readonly hint: string | undefined;
  /** True if the pod is faulty, which the condition reports as `SchedulerError`. */
  readonly isError?: boolean | undefined;
  /** The new value of `status.nominatedNodeName`. Null clears the field, and undefined leaves it unchanged. */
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
 * The maximum number of concurrent status writes for unschedulable pods. More would fill the API server's queues and
 * delay bindings.
 */
const writesMax = 16;
/**
 * While more reports than this are queued, those that only reword a pod's condition are written one at a time. The
 * cluster is then changing fast, and most of them are replaced or withdrawn before their turn.
 */
const backlogMin = 64;
/**
 * The maximum number of pods for which the response to the last status write is kept. The response is used until the
 * informer cache catches up.
 */
const answersKept = 1024;
/**
 * The length at which a condition message is truncated. A message lists every insufficient resource, and a pod can
 * request thousands.
 */
const messageMaxLength = 16_000;

type Uid = string | undefined;

const onlyRewords = ({ status }: Pod, { promisedNode }: UnschedulableReport): boolean =>
  promisedNode === undefined && status?.conditions?.some(({ type }) => type === 'PodScheduled') === true;

export function createPodReports(options: PodReportsOptions): PodReports {
  const { recorder, signal } = options;
  const write = rejectionWriter(options);
  /** The queued reports by pod UID, oldest first. */
  const waiting = new Map<Uid, { readonly pod: Pod; readonly report: UnschedulableReport }>();
  const writing = new Map<Uid, Promise<void>>();

  const writeWaiting = async (): Promise<void> => {
    // Map iteration also visits the reports that are queued while this loop is running.
    for (const [uid, { pod, report }] of waiting) {
      const limit = waiting.size > backlogMin && onlyRewords(pod, report) ? 1 : writesMax;
      if (writing.size >= limit || signal.aborted) return;
      if (writing.has(uid)) continue;
      waiting.delete(uid);
      const written = write(pod, report);
      writing.set(uid, written);
      try {
        await written;
      } finally {
        // Concurrent calls of `writeWaiting` skipped this pod while its write was in flight, so this call must write
        // any newer report for it. There is no await before the next iteration, so no other call can take the freed
        // write slot first.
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

/**
 * Creates the function that writes one unschedulable report. That function records an Event, and patches the pod's
 * status unless it is already up to date.
 */
function rejectionWriter({ client, podCache, recorder, clock, logger, signal }: PodReportsOptions) {
  const answers = createBoundedMap<Uid, { readonly revision: number; readonly status: Pod['status'] }>(answersKept);
  const revisionOf = (pod: Pod): number => Number(pod.metadata.resourceVersion);
  /**
   * Returns the latest known version of a pod, from the cache or from the last write response. Returns undefined if the
   * pod was deleted or is already bound to a node.
   */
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
  { message, promisedNode, isError }: UnschedulableReport,
  nowMs: number,
): object | undefined {
  const old = status?.conditions?.find((one) => one.type === 'PodScheduled' && one.status === 'False');
  const isKnown = old?.message === message && old.observedGeneration === observedGeneration;
  if (isKnown && promisedNode === undefined) return undefined;
  const lastTransitionTime = old?.lastTransitionTime ?? timestamp(nowMs);
  const condition = {
    type: 'PodScheduled',
    status: 'False',
    reason: isError ? 'SchedulerError' : 'Unschedulable',
    message,
  };
  return {
    conditions: [{ ...condition, observedGeneration, lastTransitionTime }],
    ...(promisedNode !== undefined && { nominatedNodeName: promisedNode }),
  };
}
