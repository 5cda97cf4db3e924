/** The server's metrics, under kube-apiserver's own names. */
import { Counter, Gauge, Histogram, type Registry, addProcessMetrics } from '@flotilla/base/metrics';
import type { PriorityLevel } from '../flow-control/priority-level.ts';
import type { FlowControl } from '../flow-control/flow-control.ts';
import type { RequestInfo } from '../request/attributes.ts';

export interface RequestMetrics {
  observe(request: {
    /** The HTTP method. */
    readonly method: string;
    /**
     * Undefined if the request failed before it was resolved. Its resource is then not used as a label: a client could
     * invent any.
     */
    readonly info: RequestInfo | undefined;
    readonly code: number;
    readonly seconds: number;
  }): void;
}

const levelGauges: readonly (readonly [name: string, help: string, value: (level: PriorityLevel) => number])[] = [
  ['apiserver_flowcontrol_current_executing_seats', 'Seats occupied by executing requests.', ({ taken }) => taken],
  [
    'apiserver_flowcontrol_current_inqueue_requests',
    'Requests waiting in the queues of the priority level.',
    ({ line }) => line.length,
  ],
  [
    'apiserver_flowcontrol_nominal_limit_seats',
    'Nominal number of seats of the priority level.',
    ({ nominal }) => nominal,
  ],
];

export function createRequestMetrics(registry: Registry, flow: FlowControl): RequestMetrics {
  addProcessMetrics(registry);
  const total = new Counter({
    name: 'apiserver_request_total',
    help: 'Requests by verb, resource and HTTP code.',
    labelNames: ['verb', 'resource', 'code'],
    registers: [registry],
  });
  const duration = new Histogram({
    name: 'apiserver_request_duration_seconds',
    help: 'Response latency in seconds, excluding long-running requests.',
    labelNames: ['verb', 'resource'],
    buckets: [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60],
    registers: [registry],
  });
  new Gauge({
    name: 'apiserver_current_inflight_requests',
    help: 'Requests in flight by kind, excluding long-running requests.',
    labelNames: ['request_kind'],
    registers: [registry],
    collect() {
      this.set({ request_kind: 'readOnly' }, flow.reading);
      this.set({ request_kind: 'mutating' }, flow.mutating);
    },
  });
  for (const [name, help, value] of levelGauges) {
    new Gauge({
      name,
      help,
      labelNames: ['priority_level'],
      registers: [registry],
      collect() {
        for (const level of flow.levels) this.set({ priority_level: level.name }, value(level));
      },
    });
  }
  new Counter({
    name: 'apiserver_flowcontrol_rejected_requests_total',
    help: 'Requests rejected by API Priority and Fairness.',
    registers: [registry],
    collect() {
      this.reset();
      this.inc(flow.rejected);
    },
  });
  return {
    observe({ method, info, code, seconds }) {
      const { verb, resource } = info ? labelsOf(info) : { verb: method, resource: '' };
      total.inc({ verb, resource, code });
      if (info?.isLongRunning !== true) duration.observe({ verb, resource }, seconds);
    },
  };
}

function labelsOf({ attributes, isLongRunning }: RequestInfo): { verb: string; resource: string } {
  if (attributes.type === 'path') return { verb: attributes.verb.toUpperCase(), resource: '' };
  const isStream = isLongRunning && attributes.verb !== 'watch';
  return { verb: isStream ? 'CONNECT' : attributes.verb.toUpperCase(), resource: attributes.resource };
}
