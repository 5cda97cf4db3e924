/**
 * Serves `GET /containerLogs/<namespace>/<pod>/<container>`. The query parameters are the PodLogOptions that the API
 * server forwards.
 */
import type { ServerResponse } from 'node:http';
import { once } from 'node:events';
import { type Pod, queryFlag, replicaLogParameter } from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import { type LogRequest, type LogStream, readLog, type RuntimeService } from '@flotilla/cri';
import type { Replicas } from '../docker/hooks.ts';
import { findContainer, findContainerStatus } from '../pod/pod-spec.ts';
import { startedContainers, type ContainerTarget } from './containers.ts';
import { HttpProblem } from './http-problem.ts';

export interface LogRoute {
  readonly runtime: RuntimeService;
  pods(): readonly Pod[];
  /** Default: the node keeps no replicas. */
  readonly replicas?: Pick<Replicas, 'findLog'> | undefined;
  readonly clock: Clock;
}

/**
 * Streams a container's log to the response.
 * @throws HttpProblem if the query is invalid or the container is not found. This happens before the response has
 *   started.
 */
export async function serveLog(
  { runtime, clock, pods, replicas }: LogRoute,
  {
    target,
    query,
    response,
  }: { readonly target: ContainerTarget; readonly query: URLSearchParams; readonly response: ServerResponse },
): Promise<void> {
  const request = parseQuery(query, clock.wallMs());
  const previous = queryFlag(query, 'previous') === true;
  const found = (await startedContainers(runtime, target))[previous ? 1 : 0];
  const path = found && (await runtime.containerStatus({ container_id: found.id })).status.log_path;
  if (path === '') throw new HttpProblem(400, 'configured logging driver does not support reading');
  const [pod, replicaId] = [findPod(pods(), target), query.get(replicaLogParameter)];
  const ofReplica = pod && replicaId !== null ? replicas?.findLog(pod, replicaId) : undefined;
  const log = ofReplica ?? (path === undefined ? undefined : { path });
  if (!log && replicaId !== null) throw new HttpProblem(404, `replica "${replicaId}" not found`);
  if (!log) throw absence({ target, previous, pods: pods() });
  const controller = new AbortController();
  response.once('close', () => controller.abort());
  const running = async (): Promise<boolean> => {
    if (!found) return false;
    const { containers } = await runtime.listContainers({ filter: { id: found.id } });
    return containers[0]?.state === 'CONTAINER_RUNNING';
  };
  response.writeHead(200, { 'Content-Type': 'text/plain' });
  response.flushHeaders();
  for await (const chunk of readLog({ ...log, running, clock, signal: controller.signal }, request)) {
    if (!response.write(chunk)) await once(response, 'drain', { signal: controller.signal });
  }
  response.end();
}

function findPod(pods: readonly Pod[], { namespace, pod }: ContainerTarget): Pod | undefined {
  return pods.find(({ metadata }) => metadata.name === pod && metadata.namespace === namespace);
}

interface Absence {
  readonly target: ContainerTarget;
  readonly previous: boolean;
  readonly pods: readonly Pod[];
}

/** Returns the error that explains why a container has no log, with Kubernetes' wording. */
function absence({ target, previous, pods }: Absence): HttpProblem {
  const { pod: name, container } = target;
  const where = `container "${container}" in pod "${name}"`;
  const pod = findPod(pods, target);
  if (!pod) return new HttpProblem(404, `pod "${name}" not found`);
  const known = findContainer(pod, container) !== undefined;
  if (!known) return new HttpProblem(404, `container ${container} is not valid for pod ${name}`);
  if (previous) return new HttpProblem(400, `previous terminated ${where} not found`);
  const reason = findContainerStatus(pod, container)?.state?.waiting?.reason ?? 'ContainerCreating';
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
  if (!/^\d{1,19}$/.test(text)) throw new HttpProblem(400, `${name} must be a non-negative integer, not "${text}"`);
  return Number(text);
}
