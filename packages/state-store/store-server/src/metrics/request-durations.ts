/** Defines the request latency histograms, with etcd's names and labels, and logs slow requests. */
import type { Warn } from '@flotilla/base';
import { type Distribution, type Family, type Metrics, exponentialBuckets } from '@flotilla/base/metrics';
import type { EntryType } from '@flotilla/mvcc';

/** The type of a request: the type of its log entry, or one of the two reads that need no log entry. */
export type RequestType = EntryType | 'range' | 'readOnlyTxn';

/** etcd's label values for the request types whose name is not simply the capitalized Flotilla name. */
const otherNames: Partial<Record<RequestType, string>> = {
  compact: 'Compaction',
  memberAttributes: 'ClusterMemberAttrSet',
  readOnlyTxn: 'ReadonlyTxn',
};

export interface Duration {
  readonly success: boolean;
  readonly ms: number;
}

/** The durations above which a request is logged, and where. */
export interface SlowRequestLog {
  readonly applyMs: number;
  readonly answerMs: number;
  readonly warn: Warn;
}

interface SlowWarning {
  readonly limitMs: number;
  readonly message: string;
  readonly warn: Warn;
}

type FindSeries = (labels: { readonly type: string; readonly success: string }) => Distribution;

/**
 * Records request durations by request type and success. The histogram series are cached, because every request looks
 * one up.
 */
export class RequestDurations {
  readonly #findSeries: FindSeries;
  readonly #slow: SlowWarning | undefined;
  readonly #series = { true: new Map<RequestType, Distribution>(), false: new Map<RequestType, Distribution>() };

  constructor(findSeries: FindSeries, slow: SlowWarning | undefined) {
    this.#slow = slow;
    this.#findSeries = findSeries;
  }

  add(type: RequestType, { success, ms }: Duration): void {
    const byType = this.#series[success ? 'true' : 'false'];
    let series = byType.get(type);
    if (!series) {
      series = this.#findSeries({ type: nameOf(type), success: String(success) });
      byType.set(type, series);
    }
    series.observe(ms / 1000);
    const slow = this.#slow;
    if (slow && ms > slow.limitMs) slow.warn(slow.message, { type: nameOf(type), success, tookMs: Math.ceil(ms) });
  }
}

/** Records the durations of range reads, in a histogram whose only label is `success`. */
export class RangeDurations {
  readonly #succeeded: Distribution;
  readonly #failed: Distribution;

  constructor(histogram: Family<Distribution, ['success']>) {
    this.#succeeded = histogram.with('true');
    this.#failed = histogram.with('false');
  }

  add({ success, ms }: Duration): void {
    (success ? this.#succeeded : this.#failed).observe(ms / 1000);
  }
}

export interface RequestMetrics {
  /** The latency from receiving a request to responding. */
  readonly answered: RequestDurations;
  /** The time to apply an entry. Entries are applied in batches, and each gets its share of the batch's time. */
  readonly applied: RequestDurations;
  /** The duration of range reads, excluding the wait for the read index. */
  readonly ranges: RangeDurations;
}

export function requestMetrics(registry: Metrics, slow: SlowRequestLog | undefined): RequestMetrics {
  const answered = registry.histogram({
    name: 'etcd_server_request_duration_seconds',
    help: 'The latency distribution of requests, from receipt to response.',
    buckets: exponentialBuckets({ start: 0.001, factor: 2, count: 14 }),
    labels: ['type', 'success'],
  });
  const applied = registry.histogram({
    name: 'etcd_server_apply_duration_seconds',
    help: 'The latency distribution of applying log entries.',
    buckets: exponentialBuckets({ start: 0.0001, factor: 2, count: 20 }),
    labels: ['version', 'op', 'success'],
  });
  const ranges = registry.histogram({
    name: 'etcd_server_range_duration_seconds',
    help: 'The latency distribution of range reads.',
    buckets: exponentialBuckets({ start: 0.0001, factor: 2, count: 20 }),
    labels: ['success'],
  });
  return {
    ranges: new RangeDurations(ranges),
    answered: new RequestDurations(
      ({ type, success }) => answered.with(type, success),
      slow && { limitMs: slow.answerMs, message: 'request stats', warn: slow.warn },
    ),
    applied: new RequestDurations(
      ({ type, success }) => applied.with('v3', type, success),
      slow && { limitMs: slow.applyMs, message: 'apply request took too long', warn: slow.warn },
    ),
  };
}

function nameOf(type: RequestType): string {
  const name = `${type.charAt(0).toUpperCase()}${type.slice(1)}`;
  return otherNames[type] ?? (/^(user|role)/.test(type) ? `Auth${name}` : name);
}
