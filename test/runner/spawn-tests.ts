/**
 * Runs test files as subtests, each in a process of its own. Files are named by their sources, so that what was compiled from a source
 * that is gone is not run.
 *
 * One file runs as it was compiled, and a failure names the line of the source. Many files run joined and without source maps, which
 * saves each of them about a second.
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Test } from 'tap';
import { joinTests } from './joined-tests.ts';

export const root = fileURLToPath(new URL('../../', import.meta.url));

const isLong = (source: string): boolean => source.endsWith('.long.test.ts');
/**
 * A test that hangs fails after this time. The slowest ones take less than half of it on a slow machine; `TAP_TIMEOUT` gives another,
 * and 0 none. No test may call `t.setTimeout`: tap would take that for the runner's limit too.
 */
const timeoutSeconds = (source: string): number => Number(process.env['TAP_TIMEOUT'] ?? (isLong(source) ? 25 : 8) * 60);
/**
 * Variables that tests don't get. tap tells a process by the first to load the hooks. With the second, Node 20 reads all authorities of the
 * system whenever it starts, which takes three times as long as the rest of its start; no test talks to another machine.
 */
const unset = ['NODE_OPTIONS', 'NODE_EXTRA_CA_CERTS'].flatMap((name) => ['-u', name]);

/** Returns the path of the compiled test in the repository. */
function compiled(source: string): string {
  return relative(root, resolve(root, source))
    .replace(/(^|\/)test\//, '$1dist-test/')
    .replace(/\.ts$/, '.js');
}

function preloads(source: string): readonly string[] {
  // To load fast-check takes a tenth of a second, so only the tests that use it get its seed.
  const hasProperties = readFileSync(resolve(root, source), 'utf8').includes("'fast-check'");
  const modules = [
    'untraced-promises.js',
    ...(hasProperties ? ['property-seed.js'] : []),
    ...(process.env['PAUSES'] ? ['pauses.js'] : []),
  ];
  return modules.flatMap((name) => ['--import', new URL(name, import.meta.url).href]);
}

/** Returns a function that gives Node's last arguments for a test. */
async function prepare(sources: readonly string[]): Promise<(source: string) => readonly string[]> {
  if (sources.length === 1) return (source) => ['--enable-source-maps', join(root, compiled(source))];
  const directory = mkdtempSync(join(root, 'dist-test', 'joined-'));
  process.once('exit', () => rmSync(directory, { recursive: true, force: true }));
  // A long test gains little by being joined.
  const joined = await joinTests(sources.filter((source) => !isLong(source)).map(compiled), { root, directory });
  return (source) => [join(joined.has(compiled(source)) ? directory : root, compiled(source))];
}

interface SpawnOptions {
  /** Added to the environment of each test. */
  readonly env?: NodeJS.ProcessEnv;
  /** Default: `inherit`. */
  readonly stdio?: 'inherit' | 'pipe';
}

/** Resolves when all tests are queued. */
export async function spawnTests(
  t: Test,
  sources: readonly string[],
  { env, stdio = 'inherit' }: SpawnOptions,
): Promise<void> {
  const programOf = await prepare(sources);
  for (const source of sources) {
    void t.spawn('env', [...unset, process.execPath, ...preloads(source), ...programOf(source)], {
      name: source,
      buffered: true,
      timeout: timeoutSeconds(source) * 1000,
      env: { ...process.env, ...env, TAP_TIMEOUT: String(timeoutSeconds(source)) },
      stdio,
    });
  }
}
