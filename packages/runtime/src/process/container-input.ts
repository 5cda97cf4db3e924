/**
 * A container's stdin: a FIFO in its directory, so that clients can attach even after a kubelet restart. It never
 * reaches EOF, except with `stdinOnce` when the first attached client disconnects.
 */
import { closeSync, constants, existsSync, openSync } from 'node:fs';
import { Socket } from 'node:net';
import { join } from 'node:path';
import type { Writable } from 'node:stream';
import { OperatingError } from '@flotilla/base';
import { runProgramSync } from '@flotilla/base/child-process';
import type { ContainerConfig } from '@flotilla/cri';

export interface ContainerInput {
  /** The program's stdin. The caller closes it after the spawn. */
  readonly fd: number;
  /** Ends the input after all other writers have closed it. */
  end(): void;
}

/**
 * Undefined for a container without stdin.
 * @throws OperatingError `INVALID_CONTAINER`
 */
export function openContainerInput(
  directory: string,
  { stdin = false, stdin_once: isOnce = false, tty = false }: ContainerConfig,
): ContainerInput | undefined {
  // Without a pipe, a program with a terminal would read EOF.
  if (!stdin && !tty) return undefined;
  const path = pathIn(directory);
  if (!existsSync(path) && runProgramSync(['mkfifo', '-m', '600', path]).code !== 0) {
    throw new OperatingError('INVALID_CONTAINER', 'failed to create stdin: mkfifo failed');
  }
  // A reader that also holds the pipe open for writing never reads EOF.
  const holder = openSync(path, 'r+');
  if (!stdin || !isOnce) return { fd: holder, end: () => undefined };
  let isHeld = true;
  return {
    fd: openSync(path, 'r'),
    end() {
      if (isHeld) closeSync(holder);
      isHeld = false;
    },
  };
}

/** Undefined if the container has no stdin, or has closed it. */
export function writeToContainer(directory: string): Writable | undefined {
  const path = pathIn(directory);
  if (!existsSync(path)) return undefined;
  try {
    const fd = openSync(path, constants.O_WRONLY | constants.O_NONBLOCK);
    const socket = new Socket({ fd, readable: false, writable: true });
    socket.on('error', () => socket.destroy());
    return socket;
  } catch {
    // ENXIO: nobody reads.
    return undefined;
  }
}

function pathIn(directory: string): string {
  return join(directory, 'stdin');
}
