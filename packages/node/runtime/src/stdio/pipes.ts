/**
 * Creates anonymous pipes on Linux. Node's own "pipes" are sockets, which a program cannot reopen as /dev/stdout. FIFOs
 * do not work either, because opening one as /dev/stdin blocks if its writer has already finished. So a shell creates
 * real pipes in batches, and this process opens them through /proc.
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
   * Returns the read ends of `count` unused pipes, whose permissions let any user reopen them. The caller must close
   * them.
   * @throws OperatingError `PIPE_FAILED` if the pool is closed or no pipes can be created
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
      // Close the shell's stdin when the shell exits. If it exited because a fork failed, the pipeline members that it
      // already started are waiting for EOF.
      markHandled(once(shell, 'exit').then(() => shell.stdin.destroy()));
      for await (const pid of createInterface(shell.stdout)) {
        const fd = openReader(`/proc/${pid}/fd/5`);
        this.#free.push(fd);
        fchmodSync(fd, 0o666);
        if (++count === batchSize) break;
      }
    } finally {
      shell.stdin.destroy();
      // Wait for the shell to exit, because until then its processes also hold both ends of the pipes open.
      if (shell.exitCode === null && shell.signalCode === null) await once(shell, 'exit');
      shell.stdout.destroy();
      if (this.#isClosed) this.close();
    }
    if (count === 0) throw new OperatingError('PIPE_FAILED', 'failed to create pipes: is the process limit reached?');
  }
}

/** Returns the /proc path at which a pipe that this process holds can be reopened. */
export function pathOfPipe(fd: number): string {
  return `/proc/${process.pid}/fd/${fd}`;
}

/**
 * Opens a pipe or FIFO for reading, without waiting for a writer. The descriptor is non-blocking, but Node.js makes it
 * blocking again when it becomes a child's descriptor 0, 1 or 2.
 */
export function openReader(path: string): number {
  return openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
}

/** Opens a pipe or FIFO for non-blocking writes. A FIFO must already have a reader. */
export function openWriter(path: string): number {
  return openSync(path, constants.O_WRONLY | constants.O_NONBLOCK);
}

/**
 * Returns a stream that writes to a pipe or FIFO. The stream is destroyed if the reading program has closed its end.
 */
export function writeToPipe(path: string): Socket {
  const socket = new Socket({ fd: openWriter(path), readable: false, writable: true });
  return socket.on('error', () => socket.destroy());
}
