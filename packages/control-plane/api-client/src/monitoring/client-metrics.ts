/** Records the API request metrics of a client, under the same names as client-go's REST client. */
import type { Metrics } from '@flotilla/base/metrics';
import type { CallObserver } from '../transport/observed-transport.ts';

/**
 * Registers the request metrics, and returns the callback to pass as a client's `onCall` option.
 * @param server the URL of the API server, in the form `https://host:port`
 */
export function clientMetrics(metrics: Metrics, server: string): CallObserver {
  const host = server.replace(/^\w+:\/\/|\/$/gu, '');
  const total = metrics.counter({
    name: 'rest_client_requests_total',
    help: 'Requests to the API server by status code, method and host, excluding watches.',
    labels: ['code', 'host', 'method'],
  });
  const duration = metrics.histogram({
    name: 'rest_client_request_duration_seconds',
    help: 'Latency of requests to the API server in seconds, excluding watches.',
    labels: ['host', 'verb'],
    buckets: [0.005, 0.025, 0.1, 0.25, 0.5, 1, 2, 4, 8, 15, 30, 60],
  });
  return ({ method, code, seconds }) => {
    total.with(String(code ?? '<error>'), host, method).add();
    duration.with(host, method).observe(seconds);
  };
}
