/** The programs of the machine that tests drive. Where one is missing the test is skipped, but never in CI. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, readdirSync, realpathSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

/** Returns the value of tap's `skip`: false, or the reason. */
export function missingTools(...tools: readonly string[]): string | false {
  if (process.env['CI'] === 'true') return false;
  const missing = tools.filter((tool) => spawnSync('which', [tool]).status !== 0);
  return missing.length === 0 ? false : `${missing.join(' and ')} not found on this machine`;
}

/** The kubectl of the machine, and every `kubectl.1.NN` that lies beside it. */
export function kubectlBinaries(): readonly string[] {
  const kubectl = realpathSync(spawnSync('which', ['kubectl'], { encoding: 'utf8' }).stdout.trim());
  const others = readdirSync(dirname(kubectl)).filter((name) => /^kubectl\.1\.\d+$/.test(name));
  return [kubectl, ...others.sort().map((name) => join(dirname(kubectl), name))];
}

const root = fileURLToPath(new URL('../../../', import.meta.url));

/** The path at which `make` puts a release of Node, such as `24` or `20.15.0`. */
export function nodeBinaryPath(release: string): string {
  return join(root, `.node/${release}/bin/node`);
}

/** The oldest Node that the README names, where `make test-long` puts it; undefined where npm could not bring it. */
export function oldestNode(): string | undefined {
  const version = /Node (\d+\.\d+) or newer/.exec(readFileSync(join(root, 'README.md'), 'utf8'))?.[1];
  if (version === undefined) throw new Error('README.md does not say which Node is the oldest');
  const path = nodeBinaryPath(`${version}.0`);
  return existsSync(path) ? path : undefined;
}
