/** The unmodified `docker` command. */
import { join } from 'node:path';
import { programPath } from '../../tools/programs.ts';
import type { Output } from './cluster.ts';

/** `DOCKER` names another release to try. */
export const dockerProgram = process.env['DOCKER'] ?? join(programPath('docker-cli'), 'bin', 'docker');

export interface Docker {
  /** Splits the command at spaces, and appends `words`. Returns the trimmed stdout; rejects if the command fails. */
  (command: string, ...words: readonly string[]): Promise<string>;
  attempt(command: string, ...words: readonly string[]): Promise<Output>;
}

/** @param printed the output of `flotilla docker-env` */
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
