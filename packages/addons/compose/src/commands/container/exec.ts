/**
 * Implements `flotilla compose exec`, and the functions that other compose commands use to run a command in a
 * container.
 */
import { once } from 'node:events';
import type { Readable } from 'node:stream';
import { type DockerCommand, type Pod, encodeDockerCommand, isPaused } from '@flotilla/api';
import type { PodExecution } from '@flotilla/api-client/pod-exec';
import { OperatingError, errorCodeOf, shellWord } from '@flotilla/base';
import { type ProjectState, type ServiceState, readState } from '../../project/cluster/project-state.ts';
import { listReplicasOf } from '../../project/cluster/replicas.ts';
import { oneOffsIn } from '../session/selection.ts';
import type { Session } from '../session/session.ts';

export interface ExecFlags {
  /** Whether a terminal may be allocated. `-T` sets it to false. */
  readonly tty?: boolean;
  /** Whether standard input is forwarded to the command. `--interactive=false` sets it to false. */
  readonly interactive?: boolean;
  readonly env?: readonly string[] | undefined;
  readonly workdir?: string | undefined;
  readonly user?: string | undefined;
  readonly index?: number;
  readonly detach?: boolean;
}

/** Starts its arguments in the background, because the exec API has no detached mode. */
const detachScript = `command -v "$1" >/dev/null || { echo "$1: not found" >&2; exit 127; }
"$@" </dev/null >/dev/null 2>&1 &`;

/** Runs a command in a running replica of the service, and returns the command's exit code. */
export async function exec(session: Session, command: readonly string[], flags: ExecFlags): Promise<number> {
  const { key, pod } = findRunningReplica(session, await readState(session), flags);
  checkNotPaused(key, [pod]);
  const words = flags.detach ? ['sh', '-c', detachScript, 'sh', ...command] : command;
  const execution = { pod, command: wrapWithEnvAndWorkdir(words, flags, session), user: flags.user || undefined };
  try {
    if (flags.detach) return await runInPod(session, execution);
    const stdin = flags.interactive === false ? undefined : process.stdin;
    return await runInPod(session, { ...execution, stdin, tty: wantsTerminal(flags) });
  } catch (error) {
    if (session.signal.aborted) return 130;
    if (errorCodeOf(error) !== 'EXEC_FORBIDDEN') throw error;
    const message = '--user needs the right to create nodes/proxy, which administrators have; `run --user` does not';
    throw new OperatingError('EXEC_FORBIDDEN', message, { cause: error });
  }
}

/**
 * Returns the running replica that `--index` names, or the first one. As in Docker Compose, a one-off container is taken
 * if the service has no running replica.
 * @throws OperatingError `COMPOSE_NOT_UP` if there is none
 */
export function findRunningReplica(
  { services: [name = ''] }: Session,
  state: ProjectState,
  { index }: Pick<ExecFlags, 'index'>,
) {
  const keys = index === undefined ? [name, ...oneOffsIn(state, [name])] : [name];
  const [found] = keys.flatMap((key) => {
    const service = state.get(key);
    return service ? listRunningReplicas(service, index).map(({ pod }) => ({ key, service, pod })) : [];
  });
  if (found) return found;
  const replica = index === undefined ? '' : `replica ${index} of `;
  throw new OperatingError('COMPOSE_NOT_UP', `${replica}service ${name} is not running`);
}

/** @throws OperatingError `COMPOSE_BUSY` if one of these pods of a service is paused */
export function checkNotPaused(name: string, pods: readonly Pod[]): void {
  if (pods.some(isPaused))
    throw new OperatingError(
      'COMPOSE_BUSY',
      `service ${name} is paused: \`compose unpause ${shellWord(name)}\` resumes it`,
    );
}

export function wantsTerminal({ tty, interactive }: Pick<ExecFlags, 'tty' | 'interactive'>): boolean {
  return tty !== false && interactive !== false && process.stdin.isTTY === true && process.stdout.isTTY === true;
}

export function runningPods(service: ServiceState | undefined): readonly Pod[] {
  return (service?.pods ?? []).filter(
    ({ metadata, status }) => !metadata.deletionTimestamp && status?.containerStatuses?.[0]?.state?.running,
  );
}

/** Returns the service's running replicas, or only the one with the number `index`. */
export function listRunningReplicas(service: ServiceState, index?: number) {
  const running = runningPods(service);
  return listReplicasOf(service).flatMap(({ number, pod }) =>
    pod && running.includes(pod) && number === (index ?? number) ? { number, pod } : [],
  );
}

/**
 * Wraps a command in `sh -c` calls that set its environment variables and working directory, because Kubernetes' exec
 * API supports neither.
 */
export function wrapWithEnvAndWorkdir(
  command: readonly string[],
  { env = [], workdir }: ExecFlags,
  { project }: Session,
): readonly string[] {
  const assignments = env.flatMap((one) => {
    const inherited = project.environment.get(one);
    return one.includes('=') ? one : inherited === undefined ? [] : `${one}=${inherited}`;
  });
  const around = (script: string, word: string): string[] => [
    'sh',
    '-c',
    `${script} "$1" && shift && exec "$@"`,
    'sh',
    word,
  ];
  return [
    ...(workdir === undefined ? [] : around('cd', workdir)),
    ...assignments.flatMap((assignment) => around('export', assignment)),
    ...command,
  ];
}

interface Execution {
  readonly pod: Pod;
  readonly command: PodExecution['command'];
  /** The user to run the command as. Default: the container's user. */
  readonly user?: string | undefined;
  /**
   * If true and `user` is root, the command may read and modify all files, even if the container has dropped the
   * capabilities for that.
   */
  readonly hasFileRights?: boolean;
  /** Called when the node has accepted the command. */
  readonly onStart?: () => void;
  readonly stdin?: Readable | undefined;
  /** Connects the command to this process's terminal. */
  readonly tty?: boolean;
  /**
   * Receives the command's output. Default: the output is written to this process's standard output and standard error.
   */
  readonly onOutput?: PodExecution['onOutput'];
}

/**
 * Runs a command in the pod's first container, and returns the command's exit code. Errors from `execInPod` are passed
 * on.
 */
export async function runInPod(
  session: Pick<Session, 'access' | 'namespace' | 'signal'>,
  execution: Execution,
): Promise<number> {
  const { execInPod } = await import('@flotilla/api-client/pod-exec');
  const { access, namespace, signal } = session;
  const { pod, command, user, hasFileRights, onStart, stdin, tty = false, onOutput = printOutput } = execution;
  const container = pod.spec.containers[0]?.name ?? '';
  if (tty) process.stdin.setRawMode(true);
  try {
    return await execInPod(access, {
      namespace,
      pod: pod.metadata.name,
      container,
      as: user === undefined ? undefined : { user, container, node: pod.spec.nodeName ?? '', hasFileRights },
      ...(onStart && { onStart }),
      command,
      stdin,
      terminal: tty ? process.stdout : undefined,
      onOutput,
      signal,
    });
  } finally {
    if (tty) process.stdin.setRawMode(false);
  }
}

/**
 * Writes a container's output to this process's stdout or stderr. When the stream's buffer fills, returns a promise
 * that resolves on `drain`, so that a slow reader applies backpressure.
 */
function printOutput(bytes: Buffer, name: 'stdout' | 'stderr'): Promise<unknown> | undefined {
  const stream = process[name];
  const wasFull = stream.writableNeedDrain;
  return stream.write(bytes) || wasFull ? undefined : once(stream, 'drain');
}

/** Sends a signal, such as `SIGHUP` or `1`, to the main process of a replica. */
export async function signalPod(session: Session, pod: Pod, name: string): Promise<void> {
  await runDockerCommand(session, { action: 'signal', signal: name }, { pod, onOutput: () => undefined });
}

/**
 * Sends a command to the pod's kubelet.
 * @throws OperatingError `COMPOSE_UNSUPPORTED` if the kubelet does not recognize the command and tries to run it as a
 *   program
 */
export async function runDockerCommand(
  session: Session,
  command: DockerCommand,
  execution: Omit<Execution, 'command'>,
): Promise<void> {
  if ((await runInPod(session, { ...execution, command: encodeDockerCommand(command) })) === 0) return;
  const message = `the kubelet of node ${execution.pod.spec.nodeName} does not support this command: restart it with this version of Flotilla`;
  throw new OperatingError('COMPOSE_UNSUPPORTED', message);
}
