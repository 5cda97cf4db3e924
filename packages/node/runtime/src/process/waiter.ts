/**
 * Spawns a container's *waiter*: a shell that is the parent of the container's main process and outlives the kubelet,
 * like containerd's shim. The waiter records the exit code, so that a restarted kubelet can read it, and holds the read
 * ends of the container's output pipes open.
 */
import { closeSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { readScript, spawnConfirmed } from '@flotilla/base/child-process';
import { readJson } from '@flotilla/linux';
import type { ChildDescriptors } from '../stdio/container-stdio.ts';
import type { Program } from './isolation.ts';

/** The beginning of a waiter's command line. The command that the waiter should run is appended to it. */
export const waiter = [
  '/bin/sh',
  '-c',
  readScript(new URL('./waiter.sh', import.meta.url)),
  'flotilla-waiter',
] as const;

/**
 * Spawns the parent of a container's main process, which waits for that process and records its exit code. Descriptor 3
 * is a pipe on which the container's setup reports success or an error (see `Isolation.firstProgram`).
 * @param directory the container's state directory, in which the exit code is recorded
 */
export function spawnWaiter({ file, args, launch }: Program, { stdio, readers }: ChildDescriptors, directory: string) {
  const exitCode = openSync(exitCodePath(directory), 'w', 0o600);
  try {
    const descriptors = [...stdio, 'pipe', 'ignore', 'ignore', 'ignore', exitCode, ...readers] as const;
    return spawnConfirmed(file, args, { ...launch, detached: true, stdio: [...descriptors] });
  } finally {
    closeSync(exitCode);
  }
}

/**
 * Returns the exit code of a container's main process, as recorded by its parent shell. Returns undefined while the
 * container runs, or if that shell was killed.
 */
export function recordedExitCode(directory: string): number | undefined {
  return readJson(exitCodePath(directory), (value): value is number => Number.isInteger(value));
}

function exitCodePath(directory: string): string {
  return join(directory, 'exit-code');
}
