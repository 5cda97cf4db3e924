/**
 * Anonymous pipes, on Linux. Node's "pipes" are sockets, which a program cannot open again as /dev/stdout, and opening a
 * FIFO as /dev/stdin blocks if its writer has already finished. So a shell creates pipes, a batch at a time, and this
 * process opens them through /proc.
 */
import { once } from 'node:events';
import { closeSync, constants, fchmodSync, openSync } from 'node:fs';
import { Socket } from 'node:net';
import { createInterface } from 'node:readline';
import { OperatingError, markHandled } from '@flotilla/base';
import { readScript, spawn } from '@flotilla/base/child-process';
import { toolEnvironment } from '@flotilla/linux';

const batchSize = 24;
const script = `${readScript(new URL('./hold-pipes.sh', import.meta.url))}:${' | hold'.repeat(batchSize)}`;

export class PipePool {
  readonly #free: number[] = [];
  #refilling: Promise<void> | undefined;
  #isClosed = false;

  /**
   * Returns the read ends of unused pipes, which any user may open again. The caller closes them.
   * @throws OperatingError `PIPE_FAILED`
   */
  async take(count: number): Promise<readonly number[]> {
    while (this.#free.length < count) {
      if (this.#isClosed) throw new OperatingError('PIPE_FAILED', 'the runtime is closed');
      await (this.#refilling ??= this.#refill().finally(() => (this.#refilling = undefined)));
    }
    return this.#free.splice(0, count);
  }

  close(): void {
    this.#isClosed = true;
    for (const fd of this.#free.splice(0)) closeSync(fd);
  }

  async #refill(): Promise<void> {
    const shell = spawn('sh', ['-c', script], { env: toolEnvironment(), stdio: ['pipe', 'pipe', 'ignore'] });
    await once(shell, 'spawn');
    let count = 0;
    try {
      // If the shell fails to fork, it exits, and the members that it has started wait for the end of its stdin.
      markHandled(once(shell, 'exit').then(() => shell.stdin.destroy()));
      for await (const pid of createInterface(shell.stdout)) {
        const fd = openReader(`/proc/${pid}/fd/5`);
        this.#free.push(fd);
        fchmodSync(fd, 0o666);
        if (++count === batchSize) break;
      }
    } finally {
      shell.stdin.destroy();
      // Until the shell has exited, the pipes have its readers and writers too.
      if (shell.exitCode === null && shell.signalCode === null) await once(shell, 'exit');
      shell.stdout.destroy();
      if (this.#isClosed) this.close();
    }
    if (count === 0) throw new OperatingError('PIPE_FAILED', 'failed to create pipes: is the process limit reached?');
  }
}

/** The path at which a pipe of this process can be opened again. */
export function pathOfPipe(fd: number): string {
  return `/proc/${process.pid}/fd/${fd}`;
}

/** Opens a pipe or a FIFO without waiting for its other end. Node makes a child's descriptors 0 to 2 blocking again. */
export function openReader(path: string): number {
  return openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
}

/** Like {@link openReader}. A FIFO must have a reader. */
export function openWriter(path: string): number {
  return openSync(path, constants.O_WRONLY | constants.O_NONBLOCK);
}

/** A stream into a pipe or a FIFO. It is destroyed if the program has closed its end. */
export function writeToPipe(path: string): Socket {
  const socket = new Socket({ fd: openWriter(path), readable: false, writable: true });
  return socket.on('error', () => socket.destroy());
}
