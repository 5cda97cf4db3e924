/** `flotilla compose exec`. */
import type { Readable } from 'node:stream';
import type { Pod } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import { execInPod } from '@flotilla/cluster/pod-exec';
import { type ServiceState, readState } from '@flotilla/compose/project';
import type { Session } from './session.ts';

export interface ExecFlags {
  /** False for `-T`. */
  readonly tty?: boolean;
  readonly env?: readonly string[] | undefined;
  readonly workdir?: string | undefined;
  readonly index?: number;
}

/** @returns the command's exit code */
export async function exec(session: Session, command: readonly string[], flags: ExecFlags): Promise<number> {
  const [name = ''] = session.services;
  const pod = runningPods((await readState(session)).get(name))[(flags.index ?? 1) - 1];
  if (!pod) {
    const replica = flags.index === undefined ? '' : `replica ${flags.index} of `;
    throw new OperatingError('COMPOSE_NOT_UP', `${replica}service ${name} is not running`);
  }
  const { stdin } = process;
  const tty = flags.tty !== false && stdin.isTTY && process.stdout.isTTY;
  if (tty) stdin.setRawMode(true);
  try {
    return await runInPod(session, { pod, command: wrapped(command, flags, session), stdin, tty });
  } catch (error) {
    if (session.signal.aborted) return 130;
    throw error;
  } finally {
    if (tty) stdin.setRawMode(false);
  }
}

export function runningPods(service: ServiceState | undefined): readonly Pod[] {
  return (service?.pods ?? []).filter(
    ({ metadata, status }) => !metadata.deletionTimestamp && status?.containerStatuses?.[0]?.state?.running,
  );
}

/** Kubernetes' exec has neither variables nor a directory, so the container's shell sets them. */
export function wrapped(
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
  readonly stdin?: Readable;
  readonly tty?: boolean;
}

/** Runs a command with this process's standard output and error. @returns its exit code */
export function runInPod(session: Session, { pod, command, stdin, tty = false }: Execution): Promise<number> {
  const { access, namespace, signal } = session;
  return execInPod(access, {
    namespace,
    pod: pod.metadata.name,
    command,
    stdin,
    terminal: tty ? process.stdout : undefined,
    onOutput: (bytes, stream) => void process[stream].write(bytes),
    signal,
  });
}
