/**
 * The metrics of requests, under kube-apiserver's names and labels. A gRPC call counts as the same request over REST.
 *
 * No label value is the client's choice. A request that is rejected by a filter is only counted, so that an anonymous
 * client can't create histograms.
 */
import type { Status } from '@flotilla/api';
import type { Metrics, Tally } from '@flotilla/base/metrics';
import type { PathAttributes, RequestInfo, ResourceAttributes } from '../request/attributes.ts';

export interface CompletedRequest {
  /** The HTTP method. */
  readonly method: string;
  /** Undefined if the request failed before it was resolved. */
  readonly info: RequestInfo | undefined;
  readonly isAuthorized: boolean;
  readonly code: number;
  readonly failure: Status | undefined;
  readonly seconds: number;
  /** The part of `seconds` in which it waited for a seat. */
  readonly queuedSeconds: number;
  /** Undefined for a stream. */
  readonly responseBytes: number | undefined;
}

export interface RequestMetrics {
  /** @param remainingMs the time until the client's certificate expires */
  certified(remainingMs: number): void;
  /** The gauge that counts this long-running request while it lasts. */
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

/** A 429 of a handler is a refused eviction, and a 504 with a cause is a resourceVersion from the future. */
function isTerminated({ code, isAuthorized, failure }: CompletedRequest): boolean {
  return code === 429 ? !isAuthorized : code === 504 && failure?.details?.causes === undefined;
}

function labelsOf(method: string, info: RequestInfo | undefined): LabelValues {
  if (!info) return [knownMethod(method) ?? 'other', '', '', '', '', '', ''];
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

/** As in kube-apiserver, a few paths are named by the label `subresource`, some of them without their slash. */
function pathLabels(method: string, { verb, path }: PathAttributes, { isLongRunning }: RequestInfo): LabelValues {
  const [named = '', relative = named] = namedPaths.exec(path) ?? [];
  const known = isLongRunning ? 'CONNECT' : (knownMethod(verb.toUpperCase()) ?? knownMethod(method) ?? 'other');
  return [known, '', '', '', relative, '', relative.startsWith('api') ? 'apiserver' : ''];
}
