/** Latency metrics of admission by step, by plugin and by webhook, with the same names as in kube-apiserver. */
import type { Clock } from '@flotilla/base';
import type { Distribution, Metrics } from '@flotilla/base/metrics';

export type StepType = 'admit' | 'validate';

/** Measures the latency of each plugin in one admission step. The plugins run sequentially. */
export interface StepTimer {
  /** Starts timing `plugin`, and records the previous plugin as having allowed the request. */
  next(plugin: string): void;
  end(outcome: { readonly isRejected: boolean }): void;
}

export interface WebhookCall {
  readonly name: string;
  readonly type: StepType;
  readonly operation: string;
  /** Whether a failed webhook call rejects the request (`failurePolicy: Fail`). */
  readonly failsClosed: boolean;
}

export interface AdmissionMetrics {
  step(type: StepType, operation: string): StepTimer;
  webhook<T extends { readonly isAllowed: boolean }>(call: WebhookCall, ask: () => Promise<T>): Promise<T>;
}

const buckets = [0.005, 0.025, 0.1, 0.5, 1, 2.5];

export function admissionMetrics(metrics: Metrics, clock: Clock): AdmissionMetrics {
  const steps = metrics.histogram({
    name: 'apiserver_admission_step_admission_duration_seconds',
    help: 'Latency of all mutating or all validating plugins in seconds.',
    labels: ['type', 'operation', 'rejected'],
    buckets,
  });
  const labels = ['name', 'type', 'operation', 'rejected'] as const;
  const plugins = metrics.histogram({
    name: 'apiserver_admission_controller_admission_duration_seconds',
    help: 'Latency of an admission plugin in seconds.',
    labels,
    buckets,
  });
  const webhooks = metrics.histogram({
    name: 'apiserver_admission_webhook_admission_duration_seconds',
    help: 'Latency of an admission webhook in seconds.',
    labels,
    buckets: [...buckets, 10, 25],
  });
  /**
   * Cache of the metric series for plugins that allowed a request, by step and plugin name. It avoids a label lookup
   * for each of the roughly twenty plugins that a write passes through.
   */
  const passedByStep = new Map<string, Map<string, Distribution>>();

  return {
    step(type, operation) {
      const passed = passedByStep.get(type + operation) ?? new Map<string, Distribution>();
      if (passed.size === 0) passedByStep.set(type + operation, passed);
      const seriesOf = (name: string, isRejected: boolean): Distribution => {
        if (isRejected) return plugins.with(name, type, operation, 'true');
        let series = passed.get(name);
        if (!series) passed.set(name, (series = plugins.with(name, type, operation, 'false')));
        return series;
      };
      const startedMs = clock.monotonicMs();
      let lapMs = startedMs;
      let running: string | undefined;
      const lap = (isRejected: boolean): void => {
        if (running === undefined) return;
        const nowMs = clock.monotonicMs();
        seriesOf(running, isRejected).observe((nowMs - lapMs) / 1000);
        lapMs = nowMs;
      };
      return {
        next(plugin) {
          lap(false);
          running = plugin;
        },
        end({ isRejected }) {
          lap(isRejected);
          steps.with(type, operation, String(isRejected)).observe((lapMs - startedMs) / 1000);
        },
      };
    },
    async webhook({ name, type, operation, failsClosed }, ask) {
      const startedMs = clock.monotonicMs();
      let isRejected = failsClosed;
      try {
        const answer = await ask();
        isRejected = !answer.isAllowed;
        return answer;
      } finally {
        webhooks.with(name, type, operation, String(isRejected)).observe((clock.monotonicMs() - startedMs) / 1000);
      }
    },
  };
}
