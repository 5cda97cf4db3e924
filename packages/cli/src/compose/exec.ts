/** `flotilla compose exec`, over the WebSocket protocol `v5.channel.k8s.io`: the first byte of a message names its channel. */
import { once } from 'node:events';
import { type Readable, Writable } from 'node:stream';
import { text } from 'node:stream/consumers';
import type { Pod, Status } from '@flotilla/api';
import { authorizationOf } from '@flotilla/api-client';
import { OperatingError, messageOf, unlessAborted } from '@flotilla/base';
import { type ServiceState, readState } from '@flotilla/compose/project';
import { WebSocket } from 'ws';
import type { Session } from './session.ts';

export interface ExecFlags {
  /** False for `-T`. */
  readonly tty?: boolean;
  readonly env?: readonly string[] | undefined;
  readonly workdir?: string | undefined;
  readonly index?: number;
}

const channels = { stdin: 0, stdout: 1, stderr: 2, status: 3, size: 4, close: 255 } as const;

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
export async function runInPod(session: Session, { pod, command, stdin, tty = false }: Execution): Promise<number> {
  const { server, tls, token } = session.access;
  const query = new URLSearchParams({
    stdin: String(Boolean(stdin)),
    stdout: 'true',
    stderr: String(!tty),
    tty: String(tty),
  });
  for (const word of command) query.append('command', word);
  const url = new URL(
    `/api/v1/namespaces/${session.namespace}/pods/${pod.metadata.name}/exec?${query.toString()}`,
    server,
  );
  const pem = (value: string | Uint8Array | undefined) => value && Buffer.from(value);
  const socket = new WebSocket(url, 'v5.channel.k8s.io', {
    ca: pem(tls?.ca),
    cert: pem(tls?.cert),
    key: pem(tls?.key),
    ...(tls?.serverName && { servername: tls.serverName }),
    headers: token === undefined ? {} : authorizationOf(token),
  });
  const send = (channel: number, bytes: Uint8Array, done?: () => void): void =>
    socket.send(Buffer.concat([Uint8Array.of(channel), bytes]), () => done?.());
  const sendSize = (): void =>
    send(channels.size, Buffer.from(JSON.stringify({ Width: process.stdout.columns, Height: process.stdout.rows })));
  const input = new Writable({
    write: (bytes: Buffer, _, done) => send(channels.stdin, bytes, done),
    final: (done) => send(channels.close, Uint8Array.of(channels.stdin), done),
  });
  let statusText = '';
  socket.on('open', () => {
    stdin?.pipe(input);
    if (tty) sendSize();
    if (tty) process.stdout.on('resize', sendSize);
  });
  socket.on('message', (message: Buffer) => {
    const bytes = message.subarray(1);
    if (message[0] === channels.status) statusText += bytes.toString();
    else (message[0] === channels.stdout ? process.stdout : process.stderr).write(bytes);
  });
  socket.on('unexpected-response', (_, response) => {
    void text(response).then(
      (body) => socket.emit('error', new Error(statusOf(body).message)),
      () => socket.terminate(),
    );
  });
  const failed = (message: string) =>
    new OperatingError('COMPOSE_EXEC_FAILED', `exec in ${pod.metadata.name}: ${message}`);
  try {
    await unlessAborted(once(socket, 'close'), session.signal);
  } catch (error) {
    throw failed(messageOf(error));
  } finally {
    process.stdout.off('resize', sendSize);
    stdin?.unpipe(input);
    socket.on('error', () => socket.terminate()).terminate();
  }
  const status = statusOf(statusText);
  if (status.status === 'Success') return 0;
  const code = status.details?.causes?.find(({ reason }) => reason === 'ExitCode')?.message;
  if (code === undefined) throw failed(status.message || 'the connection was lost');
  return Number(code);
}

function statusOf(body: string): Partial<Status> {
  return /^\{.*\}\s*$/s.test(body) ? (JSON.parse(body) as Status) : { message: body.trim() };
}
