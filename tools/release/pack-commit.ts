/** Builds the npm packages of one commit in a fresh clone, so that nothing of the working tree gets into it. */
import { execFileSync } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const repository = fileURLToPath(new URL('../../', import.meta.url));

/** The paths of the packages `flotilla` and `flotilla-store`. */
export interface Tarballs {
  readonly whole: string;
  readonly store: string;
}

/**
 * Clones the repository into `directory`, checks out `commit`, installs the locked dependencies, bundles and packs.
 * @param env variables that are added to the environment of the build
 * @returns the tarballs, which are in `directory`
 * @throws Error if a step fails
 */
export function packCommit(commit: string, directory: string, env: NodeJS.ProcessEnv = {}): Tarballs {
  // The variables of a calling `make`, such as its flags, must not reach the build.
  const environment = { ...process.env, MAKEFLAGS: undefined, MAKELEVEL: undefined, ...env };
  const run = (cwd: string, command: string, ...args: readonly string[]): void =>
    void execFileSync(command, args, { cwd, env: environment, stdio: ['ignore', 'inherit', 'inherit'] });
  run(
    repository,
    'git',
    'clone',
    '--quiet',
    '--no-checkout',
    '--shared',
    '--config=core.autocrlf=false',
    '.',
    directory,
  );
  // Set the umask, because it determines the file modes that npm records in the tarball.
  const steps = `umask 022; git checkout --quiet --detach "$0"
    make bundle
    npm pack --ignore-scripts --loglevel=error . ./packages/cli/dist-store`;
  run(directory, 'sh', '-ec', steps, commit);
  const find = (pattern: RegExp): string => {
    const tarball = readdirSync(directory).find((name) => pattern.test(name));
    if (tarball === undefined) throw new Error(`npm pack has written no tarball to ${directory}`);
    return join(directory, tarball);
  };
  return { whole: find(/^flotilla-\d.*\.tgz$/), store: find(/^flotilla-store-.*\.tgz$/) };
}
