/**
 * Records request metrics with kube-apiserver's names and labels. A gRPC call is counted like the equivalent REST
 * request.
 *
 * Clients cannot choose arbitrary label values. A request that a filter rejects only increments counters, so that an
 * anonymous client cannot create histogram series.
 */
import type { Status } from '@flotilla/api';
import type { Metrics, Tally } from '@flotilla/base/metrics';
import type { PathAttributes, RequestInfo, ResourceAttributes } from '../request/attributes.ts';

export interface CompletedRequest {
  /** The HTTP method. */
  readonly method: string;
  /** The resolved verb and target. Undefined if the request failed before it was resolved. */
  readonly info: RequestInfo | undefined;
  readonly isAuthorized: boolean;
  readonly code: number;
  readonly failure: Status | undefined;
  readonly seconds: number;
  /** The part of `seconds` that the request spent waiting for a flow control seat. */
  readonly queuedSeconds: number;
  /** The size of the response body. Undefined for a streaming response. */
  readonly responseBytes: number | undefined;
}

export interface RequestMetrics {
  /**
   * Records the remaining lifetime of a request's client certificate.
   * @param remainingMs the time until the certificate expires.
   */
  certified(remainingMs: number): void;
  /** Returns the gauge that counts active long-running requests with this request's labels. */
  longRunning(method: string, info: RequestInfo): Tally;
  completed(request: CompletedRequest): void;
}

const labels = ['verb', 'group', 'version', 'resource', 'subresource', 'scope', 'component'] as const;
type LabelValues = readonly [string, string, string, string, string, string, string];

const sliBuckets = [0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1, 1.25, 1.5, 2, 3, 4, 5, 6, 8, 10, 15, 20, 30, 45, 60];
const certificateHours = [0, 0.5, 1, 2, 6, 12, 24, 48, 96, 168, 720, 2160, 4320, 8640];

function register(metrics: Metrics) {
  return {
    total: metrics.counter({
      name: 'apiserver_request_total',
      help: 'Requests by verb, resource and HTTP code.',
      labels: [...labels, 'dry_run', 'code'],
    }),
    duration: metrics.histogram({
      name: 'apiserver_request_duration_seconds',
      help: 'Response latency in seconds.',
      labels: [...labels, 'dry_run'],
      buckets: [0.005, 0.025, ...sliBuckets],
    }),
    sli: metrics.histogram({
      name: 'apiserver_request_sli_duration_seconds',
      help: 'Response latency in seconds, without long-running requests and the wait for priority and fairness.',
      labels,
      buckets: sliBuckets,
    }),
    sizes: metrics.histogram({
      name: 'apiserver_response_sizes',
      help: 'Size of the responses to GET and LIST in bytes.',
      labels,
      buckets: [1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9],
    }),
    terminations: metrics.counter({
      name: 'apiserver_request_terminations_total',
      help: 'Requests that the server throttled or timed out.',
      labels: [...labels, 'code'],
    }),
    longRunning: metrics.gauge({
      name: 'apiserver_longrunning_requests',
      help: 'Active long-running requests.',
      labels,
    }),
    deprecated: metrics.gauge({
      name: 'apiserver_requested_deprecated_apis',
      help: 'Always 1; the labels name a deprecated API that was requested.',
      labels: ['group', 'version', 'resource', 'subresource', 'removed_release'],
    }),
    certificates: metrics.histogram({
      name: 'apiserver_client_certificate_expiration_seconds',
      help: 'Remaining lifetime of the client certificate of a request, in seconds.',
      buckets: certificateHours.map((hours) => hours * 3600),
    }),
  };
}

export function createRequestMetrics(metrics: Metrics): RequestMetrics {
  const { total, duration, sli, sizes, terminations, longRunning, deprecated, certificates } = register(metrics);
  const lifetimes = certificates.with();
  return {
    certified: (remainingMs) => lifetimes.observe(remainingMs / 1000),
    longRunning: (method, info) => longRunning.with(...labelsOf(method, info)),
    completed(request) {
      const { info, code, seconds, responseBytes } = request;
      const values = labelsOf(request.method, info);
      const dryRun = info?.isDryRun === true ? 'All' : '';
      total.with(...values, dryRun, String(code)).add();
      if (isTerminated(request)) terminations.with(...values, String(code)).add();
      if (!info || !request.isAuthorized) return;
      const [verb, group, version, resource, subresource] = values;
      duration.with(...values, dryRun).observe(seconds);
      if (!info.isLongRunning) sli.with(...values).observe(seconds - request.queuedSeconds);
      if (responseBytes !== undefined && (verb === 'GET' || verb === 'LIST'))
        sizes.with(...values).observe(responseBytes);
      if (info.isDeprecated === true) deprecated.with(group, version, resource, subresource, '').value = 1;
    },
  };
}

/**
 * Returns true if the server throttled the request or timed it out. A 429 after authorization is a rejected eviction,
 * and a 504 with causes reports a resourceVersion that is too large, so neither counts.
 */
function isTerminated({ code, isAuthorized, failure }: CompletedRequest): boolean {
  return code === 429 ? !isAuthorized : code === 504 && failure?.details?.causes === undefined;
}

function labelsOf(method: string, info: RequestInfo | undefined): LabelValues {
  if (!info || info.isUnserved === true) return [knownMethod(method) ?? 'other', '', '', '', '', '', ''];
  const { attributes } = info;
  if (attributes.type === 'path') return pathLabels(method, attributes, info);
  const { group, resource, subresource } = attributes;
  const [verb, scope] = [verbOf(attributes, info), scopeOf(attributes)];
  if (info.isUnknownResource === true) return [verb, group, info.apiVersion, '', '', scope, 'aggregator'];
  return [verb, group, info.apiVersion, resource, subresource, scope, 'apiserver'];
}

const verbs: Readonly<Record<string, string>> = {
  get: 'GET',
  list: 'LIST',
  create: 'POST',
  update: 'PUT',
  patch: 'PATCH',
  delete: 'DELETE',
  deletecollection: 'DELETE',
};

function verbOf({ verb }: ResourceAttributes, { isLongRunning, isApply }: RequestInfo): string {
  if (isLongRunning) return verb === 'watch' ? 'WATCH' : 'CONNECT';
  return verb === 'patch' && isApply === true ? 'APPLY' : (verbs[verb] ?? 'other');
}

function scopeOf({ verb, name, namespace }: ResourceAttributes): string {
  if (name !== '' || verb === 'create') return 'resource';
  return namespace === '' ? 'cluster' : 'namespace';
}

const methods = new Set(['GET', 'HEAD', 'OPTIONS', 'POST', 'PUT', 'PATCH', 'DELETE']);
const namedPaths = /^\/(?:(?:healthz|livez|readyz|flotilla\/elections)(?=\/|$)|(apis?$|openapi\/v[23](?=\/|$)))/u;

function knownMethod(method: string): string | undefined {
  return methods.has(method) ? method : undefined;
}

/**
 * Returns the metric labels of a non-resource request. As in kube-apiserver, a few well-known paths are reported in the
 * `subresource` label, some of them without the leading slash.
 */
function pathLabels(method: string, { verb, path }: PathAttributes, { isLongRunning }: RequestInfo): LabelValues {
  const [named = '', relative = named] = namedPaths.exec(path) ?? [];
  const known = isLongRunning ? 'CONNECT' : (knownMethod(verb.toUpperCase()) ?? knownMethod(method) ?? 'other');
  return [known, '', '', '', relative, '', relative.startsWith('api') ? 'apiserver' : ''];
}
