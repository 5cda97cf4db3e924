/**
 * Locates the external programs that tests run. If a program is missing, the test is skipped, except in CI, where it
 * fails.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, readdirSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/**
 * Returns a value for tap's `skip` option: a reason that names the tools that are not on the PATH, or false if all are
 * present. Always returns false in CI.
 */
export function missingTools(...tools: readonly string[]): string | false {
  if (process.env['CI'] === 'true') return false;
  const missing = tools.filter((tool) => spawnSync('which', [tool]).status !== 0);
  return missing.length === 0 ? false : `${missing.join(' and ')} not found on this machine`;
}

/** Returns the path of the kubectl on the PATH, followed by every `kubectl.1.NN` in the same directory. */
export function kubectlBinaries(): readonly string[] {
  const kubectl = realpathSync(spawnSync('which', ['kubectl'], { encoding: 'utf8' }).stdout.trim());
  const others = readdirSync(dirname(kubectl)).filter((name) => /^kubectl\.1\.\d+$/.test(name));
  return [kubectl, ...others.sort().map((name) => join(dirname(kubectl), name))];
}

const root = fileURLToPath(new URL('../../', import.meta.url));

/** Returns the path at which `make` installs a Node.js release, such as `24` or `20.15.0`. */
export function nodeBinaryPath(release: string): string {
  return join(root, `.node/${release}/bin/node`);
}

/** Returns the path of the oldest supported Node.js release, or undefined if `make other-nodes` has not installed it. */
export function oldestNode(): string | undefined {
  const { engines } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { engines: { node: string } };
  const path = nodeBinaryPath(`${engines.node.replace('>=', '')}.0`);
  return existsSync(path) ? path : undefined;
}
