/** Installs a commit from its Git URL as an ordinary user, as the README describes, and compares the result with the tarball. */
import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { root } from '#support/runner/suites.js';

export interface GitInstallOptions {
  readonly commit: string;
  readonly tarball: string;
  /** A directory for the user's home. It must not exist yet, and other users must be able to reach it. */
  readonly directory: string;
}

const steps = `url="git+file://$HOME/flotilla.git#$0"
  mkdir project; cd project; echo '{ "private": true }' >package.json
  npm install --no-audit --no-fund --save-dev "$url"
  npm install --no-audit --no-fund --global --prefix "$HOME/global" "$url"
  node_modules/.bin/flotilla --version; "$HOME/global/bin/flotilla" --version
  for modules in node_modules "$HOME/global/lib/node_modules"; do diff -rq "$HOME/package" "$modules/flotilla"; done`;

/** Needs root. @throws Error if an installation fails, or has other files than the tarball */
export function checkGitInstalls({ commit, tarball, directory }: GitInstallOptions): void {
  mkdirSync(directory);
  const options = {
    cwd: directory,
    env: { ...process.env, HOME: directory, MAKEFLAGS: undefined, MAKELEVEL: undefined },
    stdio: 'inherit',
  } as const;
  const prepare = 'git clone --quiet --bare --no-hardlinks "$0" flotilla.git; tar -xzf "$1"; chown -R nobody: .';
  execFileSync('sh', ['-ec', prepare, root, tarball], options);
  execFileSync('setpriv', ['--reuid=nobody', '--regid=nogroup', '--clear-groups', 'sh', '-ec', steps, commit], options);
}
