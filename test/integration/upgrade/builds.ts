/** The builds of Flotilla between which the upgrade tests move, and their installation on a test host. */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { Teardown } from '../../support/cluster.ts';
import { installPackage, repository } from '../../e2e/embedding/installed-package.ts';
import type { Commands } from '../../support/hosts/commands.ts';
import { programsDirectory } from '../../support/programs.ts';

/** The commits that wrote each format of a cluster's state. */
export const formatCommits = ['3678cf01', 'b6810ad7', 'd5fafbd2'] as const;
export type FormatCommit = (typeof formatCommits)[number];

/** Each build is the directory of an unpacked npm package. */
export interface Builds {
  readonly earlier: string;
  /** The build of the working tree. */
  readonly current: string;
}

const packagePath = '/var/lib/node_modules/flotilla';

/** The path of the `flotilla` command on a host, after {@link installBuild}. */
export const installedCommand = `${packagePath}/packages/cli/bin/flotilla.js`;

export function historyMissing(): string | false {
  const { status } = spawnSync('git', ['cat-file', '-e', formatCommits[0]], { cwd: repository });
  return status !== 0 && "needs the repository's Git history";
}

export async function prepareBuilds(t: Teardown, commit: FormatCommit): Promise<Builds> {
  const { directory, remove } = await installPackage([]);
  t.teardown(remove);
  return { earlier: buildCommit(commit), current: join(directory, 'node_modules/flotilla') };
}

/** Builds a commit once, and keeps its package beside the test tools. `make earlier-builds` does so with a network. */
export function buildCommit(commit: string): string {
  const builds = join(programsDirectory, '../builds');
  const target = join(builds, commit);
  if (existsSync(target)) return target;
  mkdirSync(builds, { recursive: true });
  const work = mkdtempSync(`${target}.`);
  const steps = `git -C "$0" archive "$1" | tar -x; make bundle; tar -xzf "$(npm pack --ignore-scripts --loglevel=error)"`;
  const env = { ...process.env, MAKEFLAGS: undefined, MAKELEVEL: undefined };
  try {
    execFileSync('sh', ['-ec', steps, repository, commit], { cwd: work, env, stdio: ['ignore', 2, 2] });
    if (!existsSync(target)) renameSync(join(work, 'package'), target);
  } finally {
    rmSync(work, { recursive: true });
  }
  return target;
}

/** Replaces the host's package at the same path and while Flotilla runs, as `npm install --global` does. */
export async function installBuild(host: Commands, build: string): Promise<void> {
  const script = 'mkdir -p "${2%/*}"; cp -R "$1" "$2.new"; chmod +x "$2.new/$3"; rm -rf "$2"; mv "$2.new" "$2"';
  await host.sh(script, build, packagePath, installedCommand.slice(packagePath.length));
}
