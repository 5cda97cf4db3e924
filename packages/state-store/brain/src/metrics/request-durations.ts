/** How long requests take, under the names and labels of etcd. */
import type { Registry } from '@flotilla/base/prom-client';
import type { EntryType } from '@flotilla/store';
import { CountedHistogram, type Observer } from './counted-histogram.ts';

/** The type of an entry of the log, or of a read without one. */
export type RequestType = EntryType | 'range' | 'readOnlyTxn';

/** The names of etcd that differ from ours by more than a capital letter. */
const otherNames: Partial<Record<RequestType, string>> = {
  compact: 'Compaction',
  memberAttributes: 'ClusterMemberAttrSet',
  readOnlyTxn: 'ReadonlyTxn',
};

export interface Duration {
  readonly success: boolean;
  readonly ms: number;
}

/** Durations of requests by their type and whether they succeeded. */
export class RequestDurations {
  readonly #histogram: CountedHistogram<string>;
  readonly #labels: Readonly<Record<string, string>>;
  readonly #typeLabel: string;
  readonly #observers = { true: new Map<RequestType, Observer>(), false: new Map<RequestType, Observer>() };

  /** @param labels those that are always the same */
  constructor(histogram: CountedHistogram<string>, typeLabel: string, labels: Readonly<Record<string, string>> = {}) {
    this.#histogram = histogram;
    this.#typeLabel = typeLabel;
    this.#labels = labels;
  }

  add(type: RequestType, { success, ms }: Duration): void {
    const observers = this.#observers[success ? 'true' : 'false'];
    let observer = observers.get(type);
    if (!observer) {
      observer = this.#histogram.series({ ...this.#labels, [this.#typeLabel]: nameOf(type), success: String(success) });
      observers.set(type, observer);
    }
    observer.observe(ms / 1000);
  }
}

/** Durations of requests that have one type, and no label for it. */
export class RangeDurations {
  readonly #succeeded: Observer;
  readonly #failed: Observer;

  constructor(histogram: CountedHistogram<'success'>) {
    this.#succeeded = histogram.series({ success: 'true' });
    this.#failed = histogram.series({ success: 'false' });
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

const doubling = (from: number, length: number): number[] => Array.from({ length }, (_, i) => from * 2 ** i);

export function requestMetrics(registry: Registry): RequestMetrics {
  const answered = new CountedHistogram<string>({
    name: 'etcd_server_request_duration_seconds',
    help: 'The latency distribution of requests, from receipt to response.',
    buckets: doubling(0.001, 14),
    registry,
  });
  const applied = new CountedHistogram<string>({
    name: 'etcd_server_apply_duration_seconds',
    help: 'The latency distribution of applying log entries.',
    buckets: doubling(0.0001, 20),
    registry,
  });
  const ranges = new CountedHistogram<'success'>({
    name: 'etcd_server_range_duration_seconds',
    help: 'The latency distribution of range reads.',
    buckets: doubling(0.0001, 20),
    registry,
  });
  return {
    ranges: new RangeDurations(ranges),
    answered: new RequestDurations(answered, 'type'),
    applied: new RequestDurations(applied, 'op', { version: 'v3' }),
  };
}

function nameOf(type: RequestType): string {
  const name = `${type.charAt(0).toUpperCase()}${type.slice(1)}`;
  return otherNames[type] ?? (/^(user|role)/.test(type) ? `Auth${name}` : name);
}
