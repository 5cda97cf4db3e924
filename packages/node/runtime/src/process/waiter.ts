/**
 * A container's waiter: a shell that is the parent of the container and outlives the kubelet, as containerd's shim does.
 * It records the exit code for a kubelet that is not its parent, and holds the read ends of the container's output.
 */
import { closeSync, openSync } from 'node:fs';
import { join } from 'node:path';
import { readScript, spawnConfirmed } from '@flotilla/base/child-process';
import { readJson } from '@flotilla/linux';
import type { ChildDescriptors } from '../stdio/container-stdio.ts';
import type { Program } from './isolation.ts';

/** The start of the command line of a waiter. The rest is the command that it runs. */
export const waiter = [
  '/bin/sh',
  '-c',
  readScript(new URL('./waiter.sh', import.meta.url)),
  'flotilla-waiter',
] as const;

/**
 * Spawns a program that becomes a waiter. Its descriptor 3 is a pipe for the start report (`Isolation.firstProgram`).
 * @param directory the container's directory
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

/** Undefined while the container runs, and if its waiter was killed. */
export function recordedExitCode(directory: string): number | undefined {
  return readJson(exitCodePath(directory), (value): value is number => Number.isInteger(value));
}

function exitCodePath(directory: string): string {
  return join(directory, 'exit-code');
}
