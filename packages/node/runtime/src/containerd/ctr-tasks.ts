/**
 * Runs a command in a container as a specific user, and signals or pauses containers. CRI has no calls for these, so
 * this file uses `ctr tasks`.
 */
import { randomUUID } from 'node:crypto';
import { dirname, join } from 'node:path';
import { Transform } from 'node:stream';
import { type Clock, poll } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import type { ConnectedProgram, StreamingService } from '@flotilla/cri';
import { connectCommand } from '../process/process-streaming.ts';
import { onTerminal } from '../process/terminal.ts';
import { spawnWithSockets } from '../stdio/piped-command.ts';
import { ctrEnvironment, runCtr } from './ctr.ts';

export interface CtrOptions {
  /** The address of containerd's socket. */
  readonly endpoint: string;
  readonly clock: Clock;
}

type ExecRequest = Parameters<StreamingService['exec']>[0] & { readonly user: string };

const processPollMs = 50;

/**
 * A shell script that runs `ctr` on a terminal. It disables newline conversion, because the container's terminal has
 * already converted newlines to CR LF. It hides all of `ctr`'s own messages except a final error, because `ctr` also
 * logs that it could not resize the terminal of a command that has exited.
 */
const terminalScript = String.raw`stty -onlcr; exec 3>&1; log=$("$@" 2>&1 >&3); code=$?
printf '%s\r\n' "$log" | grep '^ctr: '; exit $code`;

export function execAsUser(
  { endpoint, clock }: CtrOptions,
  { container_id: id, cmd, tty, stdin, user }: ExecRequest,
): ConnectedProgram {
  const execId = randomUUID();
  const env = ctrEnvironment(endpoint);
  // The FIFOs are created next to containerd's socket. containerd may run in a separate mount namespace, but it can
  // always see that directory.
  const fifos = join(dirname(env['CONTAINERD_ADDRESS'] ?? ''), 'fifo');
  const flags = [`--exec-id=${execId}`, `--fifo-dir=${fifos}`, `--user=${user}`, ...(tty ? ['--tty'] : [])];
  const ctr = ['ctr', 'tasks', 'exec', ...flags, id, ...cmd];
  const [file = '', ...args] = tty ? onTerminal(['sh', '-c', terminalScript, 'sh', ...ctr]) : ctr;
  const command = spawnWithSockets((stdio) => spawn(file, args, { env, detached: true, stdio }), { hasStdin: true });
  if (tty) return connectCommand(command, { tty, stdin, clock });

  const { child } = command;
  async function awaitProcess(): Promise<void> {
    const failure = { code: 'EXEC_FAILED', what: "list the container's processes" };
    const hasEnded = (): boolean => child.exitCode !== null || child.signalCode !== null;
    const isListed = async (): Promise<boolean> =>
      (await runCtr(endpoint, ['tasks', 'ps', id], failure)).includes(execId);
    await poll(() => hasEnded() || isListed(), { clock, interval: processPollMs });
  }
  // The end of stdin is delayed until the exec process exists. `ctr` loses an EOF that arrives earlier, and the process
  // would then wait forever.
  const input = new Transform({
    transform: (chunk, _encoding, done) => done(null, chunk),
    flush: (done) => void awaitProcess().then(() => done(), done),
  });
  input.on('error', () => command.stdin?.end());
  if (command.stdin) input.pipe(command.stdin);
  if (!stdin) input.end();
  return connectCommand({ ...command, stdin: input }, { tty, stdin, clock });
}

/**
 * Sends a signal to a container's main process with `ctr tasks kill`.
 * @throws OperatingError `EXEC_FAILED` if `ctr` fails
 */
export async function signalTask(
  { endpoint }: CtrOptions,
  { container_id: id, signal }: Parameters<StreamingService['signal']>[0],
): Promise<void> {
  await runCtr(endpoint, ['tasks', 'kill', `--signal=${signal}`, id], { code: 'EXEC_FAILED', what: 'send a signal' });
}

/**
 * Freezes or thaws a container's cgroup, unless it is in that state already.
 * @throws OperatingError `EXEC_FAILED` if `ctr` fails
 */
export async function setTaskPaused(
  { endpoint }: CtrOptions,
  { container_id: id, paused }: Parameters<StreamingService['setPaused']>[0],
): Promise<void> {
  const action = paused ? 'pause' : 'resume';
  const failure = { code: 'EXEC_FAILED', what: `${action} the container` };
  const tasks = (await runCtr(endpoint, ['tasks', 'list'], failure)).split('\n');
  const isPaused = tasks.some((line) => line.startsWith(id) && line.includes('PAUSED'));
  if (isPaused !== paused) await runCtr(endpoint, ['tasks', action, id], failure);
}
