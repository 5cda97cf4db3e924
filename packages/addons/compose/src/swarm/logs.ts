/**
 * This file streams the logs of a Swarm service or task in Docker's multiplexed frame format. Kubernetes does not
 * separate stdout from stderr, so all container output is sent as stdout.
 */
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { isFinished } from '@flotilla/api';
import { type RestConnection, readText } from '@flotilla/api-client/rest';
import { type NextRound, allEnded, errorMessageOf, markHandled, readLogLines, repeat } from '@flotilla/base';
import { type Call, namespace } from './engine-api.ts';
import { findService, listServices } from './services.ts';
import { type SwarmTask, findTask, listTasks, swarmServiceIdOf } from './tasks.ts';

export interface LogRequest {
  readonly of: 'services' | 'tasks';
  readonly ref: string;
  readonly connection: RestConnection;
  readonly response: ServerResponse;
}

/** The interval at which a followed log checks for new tasks. */
const pollMs = 1_000;

function isSet({ query }: Call, name: string): boolean {
  return ['1', 'true'].includes(query.get(name) ?? '');
}

export async function streamLogs(call: Call, request: LogRequest): Promise<void> {
  const { of, ref, response } = request;
  const { id } = of === 'services' ? findService(await listServices(call), ref) : findTask(await listTasks(call), ref);
  const follows = isSet(call, 'follow');
  const copies = new Map<string, Promise<void>>();
  response
    .setMaxListeners(0)
    .writeHead(200, { 'content-type': 'application/vnd.docker.multiplexed-stream' })
    .flushHeaders();
  let isFirst = true;
  const round = async (): Promise<NextRound> => {
    for (const task of (await listTasks(call)).filter((one) => one.id === id || one.service?.id === id)) {
      const [container] = task.pod.status?.containerStatuses ?? [];
      const key = `${task.id} ${container?.restartCount}`;
      if (
        copies.has(key) ||
        !(container?.state?.running ?? container?.state?.terminated ?? container?.lastState?.terminated)
      )
        continue;
      const copy = copyLog(call, request, { task, tail: isFirst ? call.query.get('tail') : null });
      markHandled(copy);
      copies.set(key, copy);
    }
    isFirst = false;
    return follows ? undefined : 'stop';
  };
  await repeat(round, { clock: call.clock, signal: call.signal, periodMs: pollMs });
  await allEnded([...copies.values()]);
  response.end();
}

async function copyLog(
  call: Call,
  { connection, response }: LogRequest,
  { task, tail }: { readonly task: SwarmTask; readonly tail: string | null },
): Promise<void> {
  const { pod, id, service } = task;
  const { query, signal } = call;
  const since = Number(query.get('since'));
  const options = new URLSearchParams({
    timestamps: 'true',
    follow: String(isSet(call, 'follow') && !isFinished(pod)),
    ...(tail !== null && /^\d+$/.test(tail) && { tailLines: tail }),
    ...(since > 0 && { sinceTime: new Date(since * 1000).toISOString() }),
  });
  const details = `com.docker.swarm.node.id=${pod.spec.nodeName},com.docker.swarm.service.id=${swarmServiceIdOf(task)},com.docker.swarm.task.id=${id} `;
  const write = async (time: string, text: string, stream: 1 | 2): Promise<void> => {
    const bytes = Buffer.from(
      `${isSet(call, 'timestamps') ? `${time} ` : ''}${isSet(call, 'details') ? details : ''}${text}\n`,
    );
    const header = Buffer.from([stream, 0, 0, 0, 0, 0, 0, 0]);
    header.writeUInt32BE(bytes.length, 4);
    if (!response.write(service?.running.task.tty === true ? bytes : Buffer.concat([header, bytes])))
      await once(response, 'drain', { signal });
  };
  try {
    const path = `/api/v1/namespaces/${namespace}/pods/${pod.metadata.name}/log?${options.toString()}`;
    const log = await connection.send({ method: 'GET', path, signal });
    if (log.statusCode !== 200) throw new Error((await readText(connection.server, log)).trim());
    /** The timestamp of a partial log line that continues in the next chunk. */
    let continued: string | undefined;
    for await (const { text, isEnded } of readLogLines(log)) {
      const time = continued ?? text.slice(0, text.indexOf(' '));
      await write(time, continued === undefined ? text.slice(time.length + 1) : text, 1);
      continued = isEnded ? undefined : time;
    }
  } catch (error) {
    // The error is written to the stream instead of thrown, because one task's node may be down while the logs of the
    // other tasks are still available.
    if (!signal.aborted) await write(new Date().toISOString(), `this log is incomplete: ${errorMessageOf(error)}`, 2);
  }
}
