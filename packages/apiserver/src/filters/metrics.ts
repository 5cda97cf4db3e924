/** The server's metrics, under kube-apiserver's own names. */
import { Counter, Gauge, Histogram, type Registry, addProcessMetrics } from '@flotilla/base/metrics';
import type { PriorityLevel } from '../flow-control/priority-level.ts';
import type { FlowControl } from '../flow-control/flow-control.ts';

export interface RequestMetrics {
  observe(request: {
    readonly verb: string;
    readonly resource: string;
    readonly code: number;
    readonly seconds: number;
  }): void;
}

const levelGauges: readonly (readonly [name: string, help: string, value: (level: PriorityLevel) => number])[] = [
  ['apiserver_flowcontrol_current_executing_seats', 'Seats that are taken.', ({ taken }) => taken],
  ['apiserver_flowcontrol_current_inqueue_requests', 'Requests that wait for a seat.', ({ line }) => line.length],
  ['apiserver_flowcontrol_nominal_limit_seats', 'Seats of the level.', ({ nominal }) => nominal],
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
    help: 'Time from the head of a request to the end of its answer; streams are left out.',
    labelNames: ['verb', 'resource'],
    buckets: [0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60],
    registers: [registry],
  });
  new Gauge({
    name: 'apiserver_current_inflight_requests',
    help: 'Requests that are being served, reads and writes apart; streams are left out.',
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
    help: 'Requests that found no seat.',
    registers: [registry],
    collect() {
      this.reset();
      this.inc(flow.rejected);
    },
  });
  return {
    observe({ verb, resource, code, seconds }) {
      total.inc({ verb, resource, code });
      if (verb !== 'WATCH' && verb !== 'CONNECT') duration.observe({ verb, resource }, seconds);
    },
  };
}
