/** Defines the metrics of API Priority and Fairness, with the same names as in kube-apiserver. */
import { type Metrics, buildGauge } from '@flotilla/base/metrics';
import type { PriorityLevel } from './priority-level.ts';

export type RejectionReason = 'queue-full' | 'concurrency-limit' | 'time-out' | 'cancelled';

interface FlowState {
  readonly levels: ReadonlyMap<string, PriorityLevel>;
  readonly inFlight: { readonly reading: number; readonly mutating: number };
}

export function flowMetrics(metrics: Metrics, { levels, inFlight }: FlowState) {
  metrics.collect(() => [
    buildGauge('apiserver_current_inflight_requests', 'Requests in flight by kind, excluding long-running requests.', [
      { labels: { request_kind: 'readOnly' }, value: inFlight.reading },
      { labels: { request_kind: 'mutating' }, value: inFlight.mutating },
    ]),
    buildGauge(
      'apiserver_flowcontrol_nominal_limit_seats',
      'Nominal number of seats of the priority level.',
      [...levels.values()].map(({ name, nominal }) => ({ labels: { priority_level: name }, value: nominal })),
    ),
  ]);
  const labels = ['flow_schema', 'priority_level'] as const;
  return {
    seats: metrics.gauge({
      name: 'apiserver_flowcontrol_current_executing_seats',
      help: 'Seats occupied by executing requests.',
      labels,
    }),
    queued: metrics.gauge({
      name: 'apiserver_flowcontrol_current_inqueue_requests',
      help: 'Requests waiting in the queues.',
      labels,
    }),
    rejected: metrics.counter({
      name: 'apiserver_flowcontrol_rejected_requests_total',
      help: 'Requests rejected by API Priority and Fairness.',
      labels: [...labels, 'reason'],
    }),
  };
}
