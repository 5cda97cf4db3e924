/**
 * Implements exec, attach and port forwarding on containerd. containerd answers each CRI call with a local URL, to
 * which this client connects with SPDY.
 */
import { once } from 'node:events';
import { request } from 'node:http';
import type { Duplex } from 'node:stream';
import { finished } from 'node:stream/promises';
import { OperatingError, isRecord, readBytes } from '@flotilla/base';
import { type ConnectedProgram, type RuntimeService, type StreamingService } from '@flotilla/cri';
import { spdySession, type SpdySession, errorStreamMaxBytes } from '@flotilla/wire/spdy';
import { findCgroupRoots } from '@flotilla/linux';
import { withRuntimeErrors, type CriClient } from './cri-client.ts';
import { type CtrOptions, execAsUser, setTaskPaused, signalTask } from './ctr-tasks.ts';
import { terminalAnnotation } from './to-wire.ts';

export function criStreaming({ runtime }: CriClient, containers: RuntimeService, ctr: CtrOptions): StreamingService {
  return {
    async exec({ container_id, cmd, tty, stdin, user }) {
      if (user !== undefined) return execAsUser(ctr, { container_id, cmd, tty, stdin, user });
      const streams = { tty, stdin, stdout: true, stderr: !tty };
      const answer = runtime.Exec({ container_id, cmd: [...cmd], ...streams });
      const { url } = await withRuntimeErrors(answer, 'EXEC_FAILED', 'CONTAINER_NOT_FOUND');
      return connectProgram(await connect(url, 'v4.channel.k8s.io'), { tty, stdin });
    },
    async attach({ container_id, stdin }) {
      const tty = await hasTerminal(containers, container_id);
      const answer = runtime.Attach({ container_id, stdin, tty, stdout: true, stderr: !tty });
      const { url } = await withRuntimeErrors(answer, 'EXEC_FAILED', 'CONTAINER_NOT_FOUND');
      return connectProgram(await connect(url, 'v4.channel.k8s.io'), { tty, stdin });
    },
    signal: (request) => signalTask(ctr, request),
    setPaused: (request) => setTaskPaused(ctr, request),
    findProcesses: ({ container_id: id }) => findCgroupRoots(id),
    async dialPod({ pod_sandbox_id, port }) {
      const answer = runtime.PortForward({ pod_sandbox_id, port: [port] });
      const { url } = await withRuntimeErrors(answer, 'EXEC_FAILED', 'SANDBOX_NOT_FOUND');
      const session = await connect(url, 'portforward.k8s.io');
      const named = { port: String(port), requestid: '0' };
      const error = await session.open(new Map(Object.entries({ ...named, streamtype: 'error' })));
      error.end();
      const data = await session.open(new Map(Object.entries({ ...named, streamtype: 'data' })));
      const errorOutput = readError(error);
      errorOutput.then(
        (why) => void (why !== '' && data.destroy(new OperatingError('DIAL_FAILED', why))),
        () => data.destroy(),
      );
      data.once('close', () => session.close());
      return data;
    },
  };
}

/** Returns true if the kubelet requested a terminal when it created the container. */
async function hasTerminal(containers: RuntimeService, id: string): Promise<boolean> {
  const { status } = await containers.containerStatus({ container_id: id });
  return status.annotations[terminalAnnotation] === 'true';
}

async function connect(url: string, protocol: string): Promise<SpdySession> {
  const headers = { connection: 'Upgrade', upgrade: 'SPDY/3.1', 'x-stream-protocol-version': protocol };
  const call = request(url, { method: 'POST', headers, agent: false }).end();
  const refused = once(call, 'response').then(([response]: { statusCode?: number }[]) => {
    call.destroy();
    throw new OperatingError('EXEC_FAILED', `containerd refused the connection with ${response?.statusCode}`);
  });
  const [, socket, head] = (await Promise.race([once(call, 'upgrade'), refused])) as [unknown, Duplex, Buffer];
  if (head.length > 0) socket.unshift(head);
  return spdySession(socket);
}

async function connectProgram(
  session: SpdySession,
  { tty, stdin }: { readonly tty: boolean; readonly stdin: boolean },
): Promise<ConnectedProgram> {
  const open = (name: string) => session.open(new Map([['streamtype', name]]));
  const error = await open('error');
  const input = stdin ? await open('stdin') : undefined;
  const stdout = await open('stdout');
  const stderr = tty ? undefined : await open('stderr');
  const size = tty ? await open('resize') : undefined;
  const ended = readError(error).then(exitCodeOf);
  // The session is closed only after the output streams have ended too, because the exit code may arrive before the
  // last output has been read.
  const outputs = [stdout, ...(stderr ? [stderr] : [])].map((output) => finished(output, { writable: false }));
  void Promise.allSettled([ended, ...outputs]).then(() => session.close());
  return {
    stdin: input,
    stdout,
    stderr,
    resize: ({ width, height }) => void size?.write(`${JSON.stringify({ Width: width, Height: height })}\n`),
    ended,
    leave: () => session.close(),
  };
}

async function readError(stream: AsyncIterable<Buffer>): Promise<string> {
  return (await readBytes(stream, errorStreamMaxBytes)).toString();
}

/**
 * Returns the exit code from the Status JSON that containerd sends on the error stream.
 * @throws OperatingError `EXEC_FAILED` if the Status reports a failure without an exit code
 */
function exitCodeOf(status: string): number {
  const value: unknown = JSON.parse(status || '{"status":"Success"}');
  if (!isRecord(value) || value['status'] === 'Success') return 0;
  const details = isRecord(value['details']) ? value['details']['causes'] : undefined;
  const cause: unknown = Array.isArray(details)
    ? details.find((one) => isRecord(one) && one['reason'] === 'ExitCode')
    : undefined;
  if (isRecord(cause)) return Number(cause['message']);
  throw new OperatingError('EXEC_FAILED', String(value['message']));
}
