/**
 * Implements `flotilla compose logs` and the log output of `compose up`. The logs of many containers are merged, and
 * each line is prefixed with its replica's name.
 */
import { PassThrough, Readable } from 'node:stream';
import { type Pod, dockerOptionsOf, isFinished, replicaLogParameter, timestamp } from '@flotilla/api';
import { createRestClient, isNotFound } from '@flotilla/api-client';
import { explainApiError, streamPodLog } from '@flotilla/api-client/rest';
import { OperatingError, durationMs, errorMessageOf, readLogLines, systemClock, within } from '@flotilla/base';
import { type FollowedState, type ProjectState, followState, readState } from '../project/cluster/project-state.ts';
import { type ServiceReplica, listReplicasOf } from '../project/cluster/replicas.ts';
import { withLogReader } from '../project/cluster/inert-pods.ts';
import { runInPod } from './container/exec.ts';
import { isDryRun } from './session/dry-run.ts';
import type { Invocation } from './session/load.ts';
import type { Session } from './session/session.ts';

/** The parts of a session that logs need. The dashboard reads them without a Compose file. */
interface LogSession extends Omit<Invocation, 'confirm'>, Pick<Session, 'api' | 'namespace' | 'access' | 'group'> {
  readonly project: Pick<Session['project'], 'services' | 'files'>;
}

/** The flags that control the format of log lines. `--no-color` and `--no-log-prefix` set their fields to false. */
export interface LogFormatFlags {
  readonly color?: boolean;
  readonly logPrefix?: boolean;
  readonly timestamps?: boolean;
}

export interface LogsFlags extends LogFormatFlags {
  readonly follow?: boolean;
  readonly tail?: string;
  readonly since?: string;
  readonly until?: string;
  readonly index?: number;
}

interface Selection extends LogsFlags {
  readonly services: readonly string[];
  /** Also selects the services that are added to the project later. */
  readonly includesNew?: boolean;
  /** Also selects the services that have no log, whose output is then read by attaching to their containers. */
  readonly attaches?: boolean;
}

/** A source of log lines: one run of a replica's container. A restarted container is a new source. */
interface Source {
  readonly id: string;
  readonly service: string;
  /** The replica's name for the line prefix, such as `web-1`. */
  readonly label: string;
  readonly pod: Pod;
  /** If set, the log begins with the earlier runs of the replica with this ID. */
  readonly replicaId: string | undefined;
}

const colors = [36, 33, 32, 35, 34, 96, 93, 92, 95, 94];

export async function logs(session: LogSession, flags: LogsFlags): Promise<void> {
  const services = session.services.length > 0 ? session.services : Object.keys(session.project.services);
  const leftMs = flags.until === undefined ? Infinity : parseTimeFlag('--until', flags.until) - systemClock.wallMs();
  if (!/^(all|\d+)$/.test(flags.tail ?? 'all'))
    throw new OperatingError('INVALID_OPTIONS', `--tail takes a number or all, not ${flags.tail}`);
  const includesNew = session.services.length === 0 && session.project.files.length === 0;
  const selection = { ...flags, services, includesNew, follow: flags.follow === true && leftMs > 0 };
  const state = await readState(session);
  const print = logPrinter(session, selection);
  for (const name of selectedServices(state, selection).filter((one) => state.get(one)?.object.spec.task.keepsNoLog))
    session.report(`warning: Can't retrieve logs for "${name}": configured logging driver does not support reading`);
  await printStoppedReplicas(session, state, { selection, print });
  if (selection.follow && state.size > 0) {
    const followed = await followState(session, session.group);
    const following = followLogs(session, { ...selection, followed });
    const abort = new Promise((resolve) => session.signal.addEventListener('abort', resolve));
    const gone = followed
      .until((now) => !selectedServices(now, selection).some((name) => now.has(name)))
      .then(() => following.drained());
    const ended = Promise.race([abort, gone]);
    await (leftMs < 2 ** 31
      ? within(ended, { clock: systemClock, timeoutMs: leftMs, signal: session.group.signal })
      : ended);
    return;
  }
  for (const source of sourcesIn(state, selection)) await print(source, flags.tail);
}

async function printStoppedReplicas(
  session: LogSession,
  state: ProjectState,
  { selection, print }: { readonly selection: Selection; readonly print: ReturnType<typeof logPrinter> },
): Promise<void> {
  const { signal } = session;
  const stopped = selectReplicas(state, selection).filter(({ pod }) => !pod);
  if (isDryRun(session) && stopped.length > 0)
    return session.report('warning: --dry-run omits the logs of stopped replicas, because a temporary pod reads them');
  for (const [node, image] of new Map(stopped.map((one) => [one.node, one.image]))) {
    if (node === undefined) continue;
    await withLogReader(session, { node, image, signal }, async (pod) => {
      for (const { id = '', label, service } of stopped.filter((one) => one.node === node))
        await print({ id, label, service, pod, replicaId: id }, selection.tail);
    });
  }
}

/**
 * Streams the logs of the selected services' containers, including containers that start later, until the session ends.
 * For containers that already existed in `before`, only new lines are printed. Without `before`, the logs begin with
 * the earlier runs of the replicas that have a pod.
 */
export function followLogs(
  session: LogSession,
  options: Selection & { followed: FollowedState; before?: ProjectState },
) {
  const print = logPrinter(session, { ...options, follow: true });
  const old = new Set(sourcesIn(options.before ?? new Map(), options).map(({ id }) => id));
  const streams = new Map<string, { service: string; printed: Promise<void> }>();
  let showsHistory = !options.before;
  session.group.run('logs', () =>
    options.followed.until((state) => {
      for (const source of sourcesIn(state, options).filter(({ id }) => !streams.has(id))) {
        const run = showsHistory ? source : { ...source, replicaId: undefined };
        if (run.replicaId ?? hasRun(source.pod))
          streams.set(source.id, {
            service: source.service,
            printed: print(run, old.has(source.id) ? '0' : options.tail),
          });
      }
      showsHistory = false;
      return false;
    }),
  );
  let linesPrinted = Promise.resolve();
  /** Waits only for the logs of the pods that have finished. */
  async function drainFinished(): Promise<void> {
    await linesPrinted;
    for (const { id, pod } of sourcesIn(options.followed.current(), options))
      if (isFinished(pod)) await streams.get(id)?.printed;
  }
  return {
    async drained(services?: readonly string[]): Promise<void> {
      await Promise.all(
        [...streams.values()].flatMap(({ service, printed }) => ((services?.includes(service) ?? true) ? printed : [])),
      );
      await linesPrinted;
    },
    drainFinished,
    printAfterFinished: (line: string): void => void (linesPrinted = drainFinished().then(() => session.print(line))),
  };
}

function selectedServices(state: ProjectState, { services, includesNew }: Selection): readonly string[] {
  return includesNew ? [...state].flatMap(([name, { object }]) => (object.spec.oneOff ? [] : name)) : services;
}

function selectReplicas(
  state: ProjectState,
  selection: Selection,
): readonly (ServiceReplica & Record<'label' | 'service' | 'image', string>)[] {
  return selectedServices(state, selection).flatMap((name) => {
    const service = state.get(name);
    if (!service || (service.object.spec.task.keepsNoLog && !selection.attaches)) return [];
    return listReplicasOf(service)
      .filter(({ number }) => number === (selection.index ?? number))
      .map((replica) => ({
        ...replica,
        service: name,
        label: `${name}-${replica.number}`,
        image: service.object.spec.task.image,
      }));
  });
}

function hasRun({ status }: Pod): boolean {
  const { state, lastState } = status?.containerStatuses?.[0] ?? {};
  return (state?.running ?? state?.terminated ?? lastState?.terminated) !== undefined;
}

function sourcesIn(state: ProjectState, selection: Selection): readonly Source[] {
  return selectReplicas(state, selection).flatMap(({ id: replicaId, label, service, pod }) => {
    if (!pod || !(replicaId ?? hasRun(pod))) return [];
    const run = hasRun(pod) ? pod.status?.containerStatuses?.[0]?.restartCount : 'earlier';
    return { id: `${pod.metadata.uid}/${run}`, label, service, pod, replicaId };
  });
}

/**
 * Returns a function that prints one container's log. That function never rejects: if the log cannot be read, it prints
 * a warning.
 */
function logPrinter(
  session: LogSession,
  flags: Selection,
): (source: Source, tail: string | undefined) => Promise<void> {
  const untilMs = flags.until === undefined ? undefined : parseTimeFlag('--until', flags.until);
  const query = {
    follow: flags.follow ? 'true' : undefined,
    timestamps: flags.timestamps || untilMs !== undefined ? 'true' : undefined,
    sinceTime: flags.since === undefined ? undefined : timestamp(parseTimeFlag('--since', flags.since)),
  };
  const width = Math.max(...flags.services.map((name) => name.length)) + '-1'.length;
  const { ansi = session.env['COMPOSE_ANSI'] } = session.projectFlags;
  const showsColors = ansi !== 'never' && process.stdout.isTTY && !session.env['NO_COLOR'];
  const isColored = flags.color !== false && (ansi === 'always' || showsColors);
  const labels: string[] = [];
  function prefixOf(label: string): string {
    if (flags.logPrefix === false) return '';
    if (!labels.includes(label)) labels.push(label);
    const prefix = `${label.padEnd(width)}  | `;
    return isColored ? `\x1b[${colors[labels.indexOf(label) % colors.length]}m${prefix}\x1b[0m` : prefix;
  }
  return async ({ label, pod, replicaId }, tail) => {
    const { signal } = session.group;
    const client = createRestClient(session.access);
    const search = { ...query, tailLines: tail === 'all' ? undefined : tail, [replicaLogParameter]: replicaId };
    try {
      const isAttached = flags.attaches && dockerOptionsOf(pod).keepsNoLog;
      const input = isAttached
        ? attachedOutput(session, pod)
        : Readable.from(
            streamPodLog(client, { namespace: session.namespace, name: pod.metadata.name }, { query: search, signal }),
            { objectMode: false },
          );
      for await (const { text: stamped } of readLogLines(input)) {
        const [stamp = ''] = (untilMs !== undefined && /^\d{4}-\S+ /.exec(stamped)) || [];
        if (untilMs !== undefined && Date.parse(stamp.trim()) > untilMs) break;
        const text = flags.timestamps ? stamped : stamped.slice(stamp.length);
        for (const line of text.replace(/\r$/, '').split('\r')) session.print(prefixOf(label) + line);
      }
    } catch (error) {
      if (!signal.aborted && !isNotFound(error))
        session.report(`warning: the log of ${label}: ${errorMessageOf(explainApiError(error))}`);
    } finally {
      client.close();
    }
  };
}

/** Returns what a container prints from now on. */
function attachedOutput(session: LogSession, pod: Pod): Readable {
  const output = new PassThrough();
  if (!pod.status?.containerStatuses?.[0]?.state?.running) return output.end();
  const onOutput = (bytes: Buffer): void => void output.write(bytes);
  runInPod({ ...session, signal: session.group.signal }, { pod, command: 'attach', onOutput }).then(
    () => output.end(),
    (error: Error) => output.destroy(error),
  );
  return output;
}

/** Parses a date, a Unix time in seconds or a duration ago, and returns milliseconds since the epoch. */
export function parseTimeFlag(flag: '--since' | '--until', text: string): number {
  if (/^\d+(\.\d+)?$/.test(text)) return Number(text) * 1000;
  const agoMs = durationMs(text);
  const ms = agoMs === undefined ? Date.parse(text) : systemClock.wallMs() - agoMs;
  if (Number.isNaN(ms))
    throw new OperatingError('INVALID_OPTIONS', `${flag} takes a time or a duration like 42m, not ${text}`);
  return ms;
}
