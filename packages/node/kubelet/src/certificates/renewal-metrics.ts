/**
 * Records the metrics of a certificate that the kubelet rotates: the time until it expires, and the number of failed
 * renewals.
 */
import { X509Certificate } from 'node:crypto';
import type { Clock } from '@flotilla/base';
import { type Metrics, buildGauge } from '@flotilla/base/metrics';
import type { RenewalOptions } from './renewal.ts';

export type Renewal = Pick<RenewalOptions, 'certificate' | 'kept' | 'onRenewed' | 'onFailed'>;

const errorsNames = {
  client: 'kubelet_certificate_manager_client_expiration_renew_errors',
  server: 'kubelet_server_expiration_renew_errors',
} as const;

export interface RenewalMetricsOptions {
  readonly use: keyof typeof errorsNames;
  readonly metrics: Metrics;
  readonly clock: Clock;
}

export function withRenewalMetrics(renewal: Renewal, { use, metrics, clock }: RenewalMetricsOptions): Renewal {
  let current = renewal.kept?.certificate;
  const errors = metrics.counter({ name: errorsNames[use], help: 'Failed attempts to renew the certificate' });
  metrics.collect(() => {
    const untilMs = current === undefined ? Infinity : Date.parse(new X509Certificate(current).validTo);
    const help = 'Seconds until the certificate expires; +Inf while there is none';
    return [
      buildGauge(`kubelet_certificate_manager_${use}_ttl_seconds`, help, Math.trunc((untilMs - clock.wallMs()) / 1000)),
    ];
  });
  return {
    ...renewal,
    onRenewed(pair) {
      current = pair.certificate;
      renewal.onRenewed(pair);
    },
    onFailed: () => errors.with().add(),
  };
}
