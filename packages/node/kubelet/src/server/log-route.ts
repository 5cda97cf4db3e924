/**
 * Serves `GET /containerLogs/<namespace>/<pod>/<container>`. The query parameters are the PodLogOptions that the API
 * server forwards.
 */
import type { ServerResponse } from 'node:http';
import { once } from 'node:events';
import { type Pod, queryFlag } from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import { type LogRequest, type LogStream, readLog, type RuntimeService } from '@flotilla/cri';
import { findContainer } from '../pod/pod-spec.ts';
import { startedContainers, type ContainerTarget } from './containers.ts';
import { HttpProblem } from './http-problem.ts';

export interface LogRoute {
  readonly runtime: RuntimeService;
  pods(): readonly Pod[];
  readonly clock: Clock;
}

/**
 * Streams a container's log to the response.
 * @throws HttpProblem if the query is invalid or the container is not found. This happens before the response has
 *   started.
 */
export async function serveLog(
  { runtime, clock, pods }: LogRoute,
  {
    target,
    query,
    response,
  }: { readonly target: ContainerTarget; readonly query: URLSearchParams; readonly response: ServerResponse },
): Promise<void> {
  const request = parseQuery(query, clock.wallMs());
  const previous = queryFlag(query, 'previous') === true;
  const found = (await startedContainers(runtime, target))[previous ? 1 : 0];
  if (!found) throw absence({ target, previous, pods: pods() });
  const { id } = found;
  const path = (await runtime.containerStatus({ container_id: id })).status.log_path;
  const controller = new AbortController();
  response.once('close', () => controller.abort());
  const running = async (): Promise<boolean> => {
    const { containers } = await runtime.listContainers({ filter: { id } });
    return containers[0]?.state === 'CONTAINER_RUNNING';
  };
  response.writeHead(200, { 'Content-Type': 'text/plain' });
  response.flushHeaders();
  for await (const chunk of readLog({ path, running, clock, signal: controller.signal }, request)) {
    if (!response.write(chunk)) await once(response, 'drain', { signal: controller.signal });
  }
  response.end();
}

interface Absence {
  readonly target: ContainerTarget;
  readonly previous: boolean;
  readonly pods: readonly Pod[];
}

/** Returns the error that explains why a container has no log, with Kubernetes' wording. */
function absence({ target, previous, pods }: Absence): HttpProblem {
  const { namespace, pod: name, container } = target;
  const where = `container "${container}" in pod "${name}"`;
  const pod = pods.find(({ metadata }) => metadata.name === name && metadata.namespace === namespace);
  if (!pod) return new HttpProblem(404, `pod "${name}" not found`);
  const known = findContainer(pod, container) !== undefined;
  if (!known) return new HttpProblem(404, `container ${container} is not valid for pod ${name}`);
  if (previous) return new HttpProblem(400, `previous terminated ${where} not found`);
  const { containerStatuses = [], initContainerStatuses = [], ephemeralContainerStatuses = [] } = pod.status ?? {};
  const statuses = [...containerStatuses, ...initContainerStatuses, ...ephemeralContainerStatuses];
  const reason = statuses.find((status) => status.name === container)?.state?.waiting?.reason ?? 'ContainerCreating';
  return new HttpProblem(400, `${where} is waiting to start: ${reason}`);
}

const streams: Readonly<Record<string, LogStream | 'all'>> = { All: 'all', Stdout: 'stdout', Stderr: 'stderr' };

function parseQuery(query: URLSearchParams, nowMs: number): LogRequest {
  const sinceSeconds = count(query, 'sinceSeconds');
  const sinceTime = query.get('sinceTime');
  if (sinceSeconds !== undefined && sinceTime !== null) {
    throw new HttpProblem(400, 'at most one of `sinceTime` or `sinceSeconds` may be specified');
  }
  const sinceTimeMs = sinceTime === null ? undefined : Date.parse(sinceTime);
  if (Number.isNaN(sinceTimeMs))
    throw new HttpProblem(400, `"${sinceTime}" is not an RFC 3339 time such as 2026-11-20T23:08:22Z`);
  const stream = streams[query.get('stream') ?? 'All'];
  if (stream === undefined) throw new HttpProblem(400, 'stream must be All, Stdout or Stderr');
  if (stream !== 'all' && query.get('tailLines') !== null) {
    throw new HttpProblem(400, '`tailLines` and specific `stream` are mutually exclusive for now');
  }
  return {
    stream: stream === 'all' ? undefined : stream,
    follow: queryFlag(query, 'follow') === true,
    timestamps: queryFlag(query, 'timestamps') === true,
    tailLines: count(query, 'tailLines'),
    limitBytes: count(query, 'limitBytes'),
    sinceMs: sinceSeconds === undefined ? sinceTimeMs : nowMs - sinceSeconds * 1000,
  };
}

function count(query: URLSearchParams, name: string): number | undefined {
  const text = query.get(name);
  if (text === null) return undefined;
  if (!/^\d{1,15}$/.test(text)) throw new HttpProblem(400, `${name} must be a non-negative integer, not "${text}"`);
  return Number(text);
}
