/**
 * Spawns the command of an exec, a probe or a lifecycle hook with real pipes, so that the command can reopen its
 * streams as /dev/stdout and /dev/stderr.
 */
import { closeSync } from 'node:fs';
import { Socket } from 'node:net';
import type { Readable, Writable } from 'node:stream';
import { OperatingError, assert, markHandled, errorMessageOf } from '@flotilla/base';
import type { ChildProcess, StdioOptions } from '@flotilla/base/child-process';
import { exitCodeOfSignal } from '@flotilla/linux';
import { type PipePool, openWriter, pathOfPipe, writeToPipe } from './pipes.ts';

export interface PipedCommand {
  readonly child: ChildProcess;
  /**
   * The command's stdin, or undefined if the command reads from /dev/null. The stream is destroyed when the command
   * exits.
   */
  readonly stdin: Writable | undefined;
  readonly stdout: Readable;
  readonly stderr: Readable;
  /**
   * Resolves to the exit code, possibly before all output has been read. Rejects with `EXEC_FAILED` if the command
   * cannot be spawned.
   */
  readonly exited: Promise<number>;
  /** Resolves when stdout and stderr have closed. */
  readonly drained: Promise<unknown>;
}

/**
 * Calls `spawn` with real pipes as the command's stdio, and returns the running command. Errors from `spawn` are
 * rethrown.
 * @throws OperatingError `PIPE_FAILED` if the pipes cannot be created
 */
export async function spawnPiped(
  spawn: (stdio: StdioOptions) => ChildProcess,
  { pipes, hasStdin }: { readonly pipes: PipePool; readonly hasStdin: boolean },
): Promise<PipedCommand> {
  // On systems other than Linux, Node's default socket pairs are sufficient, because opening /dev/stdout there only
  // duplicates the descriptor.
  if (process.platform !== 'linux') return spawnWithSockets(spawn, { hasStdin });
  const [out = -1, err = -1, input] = await pipes.take(hasStdin ? 3 : 2);
  const [stdout, stderr] = [readFrom(out), readFrom(err)];
  const passed = input === undefined ? [] : [input];
  let stdin: Writable | undefined;
  try {
    for (const fd of [out, err]) passed.push(openWriter(pathOfPipe(fd)));
    if (input !== undefined) stdin = writeToPipe(pathOfPipe(input));
    return watch({ child: spawn(hasStdin ? passed : ['ignore', ...passed]), stdin, stdout, stderr });
  } catch (error) {
    for (const stream of [stdin, stdout, stderr]) stream?.destroy();
    throw error;
  } finally {
    for (const fd of passed) closeSync(fd);
  }
}

/**
 * Spawns a command with Node's default socket pairs as its stdio. On Linux this suits only a command that does not
 * reopen /dev/stdout or its other streams.
 */
export function spawnWithSockets(
  spawn: (stdio: StdioOptions) => ChildProcess,
  { hasStdin }: { readonly hasStdin: boolean },
): PipedCommand {
  const child = spawn([hasStdin ? 'pipe' : 'ignore', 'pipe', 'pipe']);
  const { stdin, stdout, stderr } = child;
  assert(stdout !== null && stderr !== null, 'stdout and stderr are pipes');
  return watch({ child, stdin: stdin?.on('error', () => stdin.destroy()), stdout, stderr });
}

function readFrom(fd: number): Readable {
  const socket = new Socket({ fd, readable: true, writable: false });
  return socket.on('error', () => socket.destroy());
}

function watch(command: Omit<PipedCommand, 'exited' | 'drained'>): PipedCommand {
  const { child, stdin, stdout, stderr } = command;
  const exited = new Promise<number>((resolve, reject) => {
    child.once('error', (error) => reject(new OperatingError('EXEC_FAILED', errorMessageOf(error), { cause: error })));
    child.once('exit', (code, signal) => resolve(signal ? exitCodeOfSignal(signal) : (code ?? 0)));
  }).finally(() => stdin?.destroy());
  markHandled(exited);
  const closed = (stream: Readable) => new Promise((resolve) => stream.once('close', resolve));
  return { ...command, exited, drained: Promise.all([closed(stdout), closed(stderr)]) };
}
