/** Defines the HTTP/1.1 endpoints that every port serves: health checks, version and metrics. */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import { type Logger, errorMessageOf } from '@flotilla/base';
import { expositionType } from '@flotilla/base/metrics';
import type { Member } from '../member/member.ts';
import type { StoreMetrics, HealthMetrics } from '../metrics/metrics.ts';
import { clusterVersion, serverVersion, storageVersion } from '../cluster/version.ts';
import { debugVars } from './debug-vars.ts';
import {
  type HealthCheck,
  diskChecks,
  healthProblem,
  livenessChecks,
  readinessChecks,
  runChecks,
} from './health-checks.ts';

interface Reply {
  readonly status: number;
  readonly contentType: string;
  readonly body: string;
  readonly headers?: Readonly<Record<string, string>>;
}

const metricsPath = '/metrics';

type Route = (url: URL) => Reply | Promise<Reply>;

export interface RoutesOptions {
  readonly member: Member;
  readonly metrics: StoreMetrics;
  readonly logger: Logger;
  /** True only for the client ports, because `/debug/vars` shows the command line, which may hold a password. */
  readonly servesDebugVars: boolean;
}

/**
 * The Content-Type of `/metrics`. It names an escaping scheme to match Prometheus' Go client, although no metric name
 * needs escaping.
 */
const metricsContentType = `${expositionType}; escaping=underscores`;

export function createRoutes({ member, metrics, logger, servesDebugVars }: RoutesOptions): RequestListener {
  const routes = new Map<string, Route>([
    ['/health', (url) => health(member, url, metrics.health)],
    ['/version', () => json({ etcdserver: serverVersion, etcdcluster: clusterVersion, storage: storageVersion })],
    [metricsPath, async () => ({ status: 200, contentType: metricsContentType, body: await metrics.registry.text() })],
    ...checkRoutes('livez', livenessChecks(member), metrics.health),
    ...checkRoutes('readyz', readinessChecks(member), metrics.health, () => diskChecks(member)),
  ]);
  if (servesDebugVars) routes.set('/debug/vars', () => json(debugVars(member), '; charset=utf-8'));
  return (request, response) => {
    respond(routes, request)
      .catch((error: unknown) => {
        logger.error('an HTTP request failed', { path: request.url, err: error });
        return rejection(500, errorMessageOf(error));
      })
      .then((reply) => send(response, reply, { headOnly: request.method === 'HEAD' }))
      .catch((error: unknown) => response.destroy(error instanceof Error ? error : undefined));
  };
}

async function respond(routes: ReadonlyMap<string, Route>, request: IncomingMessage): Promise<Reply> {
  // The base URL is a dummy, because routing uses only the path and query and ignores the host.
  const url = URL.canParse(request.url ?? '/', 'http://member')
    ? new URL(request.url ?? '/', 'http://member')
    : undefined;
  const route = url && routes.get(url.pathname);
  if (!url || !route) return rejection(404, '404 page not found');
  // Metrics are served for any HTTP method, as other exporters do.
  if (request.method !== 'GET' && url.pathname !== metricsPath) {
    return { ...rejection(405, 'Method Not Allowed'), headers: { ...plain, allow: 'GET' } };
  }
  return await route(url);
}

function send(response: ServerResponse, reply: Reply, { headOnly }: { readonly headOnly: boolean }): void {
  const body = Buffer.from(reply.body);
  response.writeHead(reply.status, {
    'content-type': reply.contentType,
    'content-length': body.length,
    ...reply.headers,
  });
  response.end(headOnly ? undefined : body);
}

function json(value: unknown, charset = ''): Reply {
  return { status: 200, contentType: `application/json${charset}`, body: JSON.stringify(value) };
}

/** Tells browsers not to guess the content type. */
const plain = { 'x-content-type-options': 'nosniff' };

function text(status: number, body: string, headers?: Reply['headers']): Reply {
  return { status, contentType: 'text/plain; charset=utf-8', body, ...(headers && { headers }) };
}

/** Returns an error response in the style of Go's HTTP server: one line of plain text. */
function rejection(status: number, body: string): Reply {
  return text(status, `${body}\n`, plain);
}

async function health(member: Member, url: URL, { successes, failures }: HealthMetrics): Promise<Reply> {
  const serializable = url.searchParams.get('serializable') === 'true';
  const excludedAlarms = new Set(url.searchParams.getAll('exclude'));
  const reason = await healthProblem(member, { serializable, excludedAlarms });
  (reason === '' ? successes : failures).add(1);
  const answer = (isHealthy: boolean): string => JSON.stringify({ health: String(isHealthy), reason });
  return reason === '' ? text(200, answer(true)) : rejection(503, answer(false));
}

/**
 * Returns the routes for one type of check: `/TYPE` runs all its checks, and `/TYPE/NAME` runs a single one.
 * @param more returns additional checks that apply only at certain times
 */
function checkRoutes(
  type: string,
  checks: readonly HealthCheck[],
  metrics: HealthMetrics,
  more: () => readonly HealthCheck[] = () => [],
): readonly (readonly [string, Route])[] {
  const path = `/${type}`;
  const onResult = (name: string, isHealthy: boolean): void => {
    metrics.lastResult.with(type, name).set(isHealthy ? 1 : 0);
    metrics.results.with(type, name, isHealthy ? 'success' : 'error').add();
  };
  const run = async (chosen: readonly HealthCheck[], url: URL): Promise<Reply> => {
    const { healthy, report } = await runChecks(chosen, onResult);
    if (!healthy) return rejection(503, report);
    return text(200, url.searchParams.has('verbose') ? `${report}ok\n` : 'ok\n', plain);
  };
  return [
    [
      path,
      (url) => {
        const excluded = new Set(url.searchParams.getAll('exclude'));
        return run(
          [...checks, ...more()].filter(({ name }) => !excluded.has(name)),
          url,
        );
      },
    ],
    ...checks.map((check) => [`${path}/${check.name}`, (url: URL) => run([check], url)] as const),
  ];
}
