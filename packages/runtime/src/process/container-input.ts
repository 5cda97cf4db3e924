/**
 * The standard input of a container: a named pipe in the container's folder, so that clients can attach to it, also after a restart of the
 * kubelet. It never ends by itself. With `stdinOnce`, it ends when the first attached client leaves.
 */
import { closeSync, constants, existsSync, openSync } from 'node:fs';
import { Socket } from 'node:net';
import { join } from 'node:path';
import type { Writable } from 'node:stream';
import { OperatingError } from '@flotilla/base';
import { runProgramSync } from '@flotilla/base/child-process';
import type { ContainerConfig } from '@flotilla/cri';

export interface ContainerInput {
  /** The input of the program; the caller closes it after the start. */
  readonly fd: number;
  /** Ends the input after all other writers have closed it. */
  end(): void;
}

/** Undefined for a container that reads nothing. @throws OperatingError `INVALID_CONTAINER` */
export function openContainerInput(
  directory: string,
  { stdin = false, stdin_once: isOnce = false, tty = false }: ContainerConfig,
): ContainerInput | undefined {
  // A program with a terminal would see the end of its input if there were no pipe.
  if (!stdin && !tty) return undefined;
  const path = pathIn(directory);
  if (!existsSync(path) && runProgramSync(['mkfifo', '-m', '600', path]).code !== 0) {
    throw new OperatingError('INVALID_CONTAINER', 'the standard input cannot be made: mkfifo failed');
  }
  // A reader that also holds the pipe open for writing never sees its end.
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

/** Undefined when the program reads nothing, or no more. */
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
