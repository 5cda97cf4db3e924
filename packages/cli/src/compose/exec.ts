/** `flotilla compose exec`, and the connection to a container that other commands use too. */
import { once } from 'node:events';
import type { Readable } from 'node:stream';
import { type Pod, kubeletCommands } from '@flotilla/api';
import { OperatingError, errorCodeOf } from '@flotilla/base';
import { type PodExecution, execInPod } from '@flotilla/cluster/pod-exec';
import { type ServiceState, readState } from '@flotilla/compose/project';
import { oneOffsIn } from './selection.ts';
import type { Session } from './session.ts';

export interface ExecFlags {
  /** False for `-T`. */
  readonly tty?: boolean;
  /** False for `--interactive=false`. */
  readonly interactive?: boolean;
  readonly env?: readonly string[] | undefined;
  readonly workdir?: string | undefined;
  readonly user?: string | undefined;
  readonly index?: number;
}

/** @returns the command's exit code */
export async function exec(session: Session, command: readonly string[], flags: ExecFlags): Promise<number> {
  const [name = ''] = session.services;
  const state = await readState(session);
  // As in Docker Compose, a one-off container will do if the service has no other.
  const candidates = flags.index === undefined ? [name, ...oneOffsIn(state, [name])] : [name];
  const pod = candidates.flatMap((key) => runningPods(state.get(key)))[(flags.index ?? 1) - 1];
  if (!pod) {
    const replica = flags.index === undefined ? '' : `replica ${flags.index} of `;
    throw new OperatingError('COMPOSE_NOT_UP', `${replica}service ${name} is not running`);
  }
  const execution = { pod, command: wrapWithEnvAndWorkdir(command, flags, session), user: flags.user || undefined };
  try {
    const stdin = flags.interactive === false ? undefined : process.stdin;
    return await runInPod(session, { ...execution, stdin, tty: wantsTerminal(flags) });
  } catch (error) {
    if (session.signal.aborted) return 130;
    if (errorCodeOf(error) !== 'EXEC_FORBIDDEN') throw error;
    const message = '--user needs the right to create nodes/proxy, which administrators have; `run --user` does not';
    throw new OperatingError('EXEC_FORBIDDEN', message, { cause: error });
  }
}

export function wantsTerminal({ tty, interactive }: Pick<ExecFlags, 'tty' | 'interactive'>): boolean {
  return tty !== false && interactive !== false && process.stdin.isTTY === true && process.stdout.isTTY === true;
}

export function runningPods(service: ServiceState | undefined): readonly Pod[] {
  return (service?.pods ?? []).filter(
    ({ metadata, status }) => !metadata.deletionTimestamp && status?.containerStatuses?.[0]?.state?.running,
  );
}

/** Kubernetes' exec has neither variables nor a directory, so the container's shell sets them. */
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
  readonly command: readonly string[];
  /** Default: the container's user. */
  readonly user?: string | undefined;
  /** With the `user` root: it may read and change all files, even if the container has dropped those capabilities. */
  readonly hasFileRights?: boolean;
  /** Called when the node has accepted the command. */
  readonly onStart?: () => void;
  readonly stdin?: Readable | undefined;
  /** Connects the command to this process's terminal. */
  readonly tty?: boolean;
  /** Default: the output goes to this process's standard output and error. */
  readonly onOutput?: PodExecution['onOutput'];
}

/** @returns the command's exit code. @throws what `execInPod` throws */
export async function runInPod(session: Session, execution: Execution): Promise<number> {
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

/** A slow reader holds the output back, so that it does not pile up in this process. */
function printOutput(bytes: Buffer, name: 'stdout' | 'stderr'): Promise<unknown> | undefined {
  const stream = process[name];
  const wasFull = stream.writableNeedDrain;
  return stream.write(bytes) || wasFull ? undefined : once(stream, 'drain');
}

/** Sends a signal, such as `SIGHUP` or `1`, to the main process of a replica. */
export async function signalPod(session: Session, pod: Pod, name: string): Promise<void> {
  await runKubeletCommand(session, { pod, command: [kubeletCommands.signal, name], onOutput: () => undefined });
}

/** Runs one of the `kubeletCommands`. @throws OperatingError `COMPOSE_UNSUPPORTED` if the kubelet took it for a program */
export async function runKubeletCommand(session: Session, execution: Execution): Promise<void> {
  if ((await runInPod(session, execution)) === 0) return;
  const message = `the kubelet of node ${execution.pod.spec.nodeName} does not support this command: restart it with this version of Flotilla`;
  throw new OperatingError('COMPOSE_UNSUPPORTED', message);
}
