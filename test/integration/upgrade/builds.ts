/** The builds of Flotilla between which the upgrade tests move, and their installation on a test host. */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Teardown } from '../../support/cluster.ts';
import { installPackage } from '../../e2e/embedding/installed-package.ts';
import type { Commands } from '../../support/hosts/commands.ts';

/** The builds of Flotilla that the upgrade tests switch between. Each is the directory of an unpacked npm package. */
export interface Builds {
  /** The build of the current working tree. */
  readonly current: string;
  /** A second build of this release: the tarball that `OTHER_BUILD` names, or else a copy of `current` whose scripts differ in a comment. */
  readonly other: string;
}

const packagePath = '/var/lib/node_modules/flotilla';

/** The path of the `flotilla` command on a host, after {@link installBuild}. */
export const installedCommand = `${packagePath}/packages/cli/bin/flotilla.js`;

export async function prepareBuilds(t: Teardown): Promise<Builds> {
  const { directory, remove } = await installPackage([]);
  t.teardown(remove);
  const [current, other] = [join(directory, 'node_modules/flotilla'), join(directory, 'other')];
  const tarball = process.env['OTHER_BUILD'];
  mkdirSync(other);
  if (tarball) execFileSync('tar', ['-xzf', tarball, '--strip-components=1', '--directory', other]);
  else deriveBuild(current, other);
  return { current, other };
}

function deriveBuild(from: string, to: string): void {
  cpSync(from, to, { recursive: true });
  const bundle = join(to, 'packages/cli/dist/bundle');
  for (const name of readdirSync(bundle).filter((name) => /\.c?js$/.test(name))) {
    // Change the digest in the script's first line, if it has one, so that the cache of compiled code treats the copy
    // as a different build.
    const script = readFileSync(join(bundle, name), 'utf8').replace(/^\/\/(?=\w{32,}\n)/, '//0');
    writeFileSync(join(bundle, name), `${script}\n// another build\n`);
  }
}

/** Replaces the host's package at the same path and while Flotilla runs, as `npm install --global` does. */
export async function installBuild(host: Commands, build: string): Promise<void> {
  const script = 'mkdir -p "${2%/*}"; cp -R "$1" "$2.new"; chmod +x "$2.new/$3"; rm -rf "$2"; mv "$2.new" "$2"';
  await host.sh(script, build, packagePath, installedCommand.slice(packagePath.length));
}
