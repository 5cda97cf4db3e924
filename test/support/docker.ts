/** A wrapper that runs the unmodified `docker` CLI against a cluster's Docker API. */
import { join } from 'node:path';
import { programPath } from './programs.ts';
import type { Output } from './cluster.ts';

/** The path of the `docker` binary. Set the environment variable `DOCKER` to test another release. */
export const dockerProgram = process.env['DOCKER'] ?? join(programPath('docker-cli'), 'bin', 'docker');

export interface Docker {
  /**
   * Runs docker with `command` split at spaces, followed by `words` unchanged. Returns the trimmed stdout, and rejects
   * if docker fails.
   */
  (command: string, ...words: readonly string[]): Promise<string>;
  attempt(command: string, ...words: readonly string[]): Promise<Output>;
}

/**
 * Returns a function that runs the `docker` CLI against a cluster.
 * @param printed the output of `flotilla docker-env`, which contains the cluster's `DOCKER_HOST`
 */
export function dockerAt(printed: string, run: (argv: readonly string[]) => Promise<Output>): Docker {
  const host = /^export DOCKER_HOST='(.+)'$/m.exec(printed)?.[1];
  if (host === undefined) throw new Error(`flotilla docker-env printed: ${printed}`);
  const attempt: Docker['attempt'] = (command, ...words) =>
    run([dockerProgram, `--host=${host}`, ...command.split(' '), ...words]);
  const docker = async (command: string, ...words: readonly string[]): Promise<string> => {
    const { code, stdout, stderr } = await attempt(command, ...words);
    if (code !== 0) throw new Error(`docker ${command} ${words.join(' ')}: ${stderr}`);
    return stdout.trim();
  };
  return Object.assign(docker, { attempt });
}
