/**
 * Builds the command that runs each test file. Files are identified by their source paths, so that the compiled output
 * of a deleted source is never run.
 *
 * A single file runs as compiled, with source maps, so that a failure names the source line. When several files run,
 * they are bundled (see `joined-tests.ts`) and run without source maps, which saves about a second for each.
 */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync, realpathSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative, resolve } from 'node:path';
import type { Test } from 'tap';
import { joinTests } from './joined-tests.ts';
import { runDirectory, runVariable } from './run-directory.ts';
import { root } from './suites.ts';

export type Command = readonly [program: string, ...args: string[]];

/**
 * The `env` flags that remove three variables from a test's environment. tap loads its hooks into processes through
 * NODE_OPTIONS. NODE_EXTRA_CA_CERTS makes Node 20 read all CA certificates at each start, which takes three times as
 * long as the rest of the start, and no test connects to another machine. NODE_COMPILE_CACHE is set again below where
 * it helps.
 */
const unset = ['NODE_OPTIONS', 'NODE_EXTRA_CA_CERTS', 'NODE_COMPILE_CACHE'].flatMap((name) => ['-u', name]);

/**
 * Patterns of the test files that run on Node 24 if it is available. They run clusters or are CPU-bound, and use a
 * seventh to a quarter less CPU time on Node 24 than on Node 20, which lacks the Maglev compiler.
 */
const cheaperOnNode24 = [
  /^packages\/state-store\/(brain|raft|simulator|store)\//,
  /^packages\/control-plane\/(api|apiserver|cel|controllers|dashboard|scheduler)\//,
  /^packages\/addons\//,
  /^test\/(chaos|components|conformance|corruption|csi|differential|e2e|guests|interop|soak|swap)\//,
];

/**
 * Matches the test files that always run on the installed Node.js, and are never switched to Node 24 for speed. Most of
 * them follow a user's steps through a whole cluster, and those steps must also work on the installed version.
 * `hostile-custom-objects` is here because its regular expressions take three times as long on Node 24.
 */
const keptOnInstalledNode = /\/(newcomer|readme|default-cluster|oldest-node|laptop|hostile-custom-objects)\./;

/**
 * Returns the Node.js binary for a test file: Node 24 if it is installed and faster for that file, and otherwise the
 * binary that runs the runner.
 */
function nodeFor(source: string): string {
  const node24 = join(root, '.node/24/bin/node');
  const isCheaper = cheaperOnNode24.some((pattern) => pattern.test(source)) && !keptOnInstalledNode.test(source);
  return isCheaper && existsSync(node24) ? node24 : process.execPath;
}

/** Returns the path of a test's compiled JavaScript file, relative to the repository's root. */
function compiled(source: string): string {
  return relative(root, resolve(root, source))
    .replace(/(^|\/)test\//, '$1dist-test/')
    .replace(/\.ts$/, '.js');
}

function preloads(source: string): readonly string[] {
  // Preload the fast-check seed only for tests that use fast-check, because loading it takes a tenth of a second.
  const hasProperties = readFileSync(resolve(root, source), 'utf8').includes("'fast-check'");
  const modules = [
    'untraced-promises.js',
    ...(hasProperties ? ['property-seed.js'] : []),
    ...(process.env['PAUSES'] ? ['pauses.js'] : []),
  ];
  return modules.flatMap((name) => ['--import', new URL(name, import.meta.url).href]);
}

/** True if the runner may create mount namespaces. That needs root, and even root may lack the right in a container. */
const mayCreateMountNamespace = spawnSync('unshare', ['--mount', 'true']).status === 0;

/** True if the checkout or the directory for temporary files is in /dev/shm, where a new mount would hide it. */
export const needsMachineSharedMemory = [root, tmpdir()].some((path) => realpathSync(path).startsWith('/dev/shm'));

/** A shell command that mounts an empty /dev/shm, so that a test's files there vanish when the test ends. */
const coverSharedMemory = needsMachineSharedMemory ? 'true' : 'mount -t tmpfs none /dev/shm';

/**
 * Returns a command prefix that isolates a test file when the tests run as root.
 *
 * Every file gets its own mount namespace, so that no test adds a mount to the machine's namespace. Other tests would
 * inherit such a mount in the namespaces that they create, and would lose it when its mount point is deleted. That
 * would break the tests that compare the list of mounts before and after a step.
 */
function isolation(source: string): readonly string[] {
  if (process.getuid?.() !== 0) return [];
  const text = readFileSync(resolve(root, source), 'utf8');
  const shell = (script: string): readonly string[] => ['sh', '-ec', `${coverSharedMemory}; ${script}`, 'sh'];
  // These tests need their own network namespace. containerd's CNI plugins add links and routes, turn on forwarding,
  // and cache their results in /var/lib/cni. Booting a virtual machine adds a link and routes too.
  if (/containerd-(bench|cluster)|bootGuest/.test(text)) {
    const script = 'PATH=$PATH:/usr/sbin ip link set lo up; mount --mkdir -t tmpfs none /var/lib/cni; exec "$@"';
    return ['unshare', '--net', '--mount', ...shell(script)];
  }
  // Give these tests a private /var/lib/flotilla. Otherwise the images that they load or pull as root would stay in the
  // machine's image store.
  if (text.includes('keepsRoot: true') && /loadImages\(|pushAttackerImage\(/.test(text)) {
    const script = 'own=$(mktemp -d); trap \'rm -rf "$own"\' EXIT; mount --mkdir --bind "$own" /var/lib/flotilla; "$@"';
    return ['unshare', '--mount', ...shell(script)];
  }
  return mayCreateMountNamespace ? ['unshare', '--mount', ...shell('exec "$@"')] : [];
}

/** The environment variables and the final Node.js arguments that are needed to run one test file's code. */
interface Program {
  readonly variables: readonly string[];
  readonly args: readonly string[];
}

async function preparePrograms(sources: readonly string[]): Promise<(source: string) => Program> {
  if (sources.length === 1)
    return (source) => ({ variables: [], args: ['--enable-source-maps', join(root, compiled(source))] });
  const directory = runDirectory();
  // Do not bundle under `make coverage`, which needs the lines of each original module.
  const joined = process.env['NODE_V8_COVERAGE']
    ? new Set()
    : await joinTests(sources.map(compiled), { root, directory });
  const shared = `${runVariable}=${directory}`;
  // With a shared compile cache, Node 22 and later compile the bundled modules only once for the whole run.
  const compileCache = `NODE_COMPILE_CACHE=${join(directory, 'compiled')}`;
  return (source) =>
    joined.has(compiled(source))
      ? { variables: [shared, compileCache], args: [join(directory, compiled(source))] }
      : { variables: [shared], args: [join(root, compiled(source))] };
}

/**
 * Prepares the test files in `sources` to run, bundling them if there are several. Returns a function that returns the
 * command for one of them.
 */
export async function prepareCommands(sources: readonly string[]): Promise<(source: string) => Command> {
  const findProgram = await preparePrograms(sources);
  return (source) => {
    const { variables, args } = findProgram(source);
    return ['env', ...unset, ...variables, ...isolation(source), nodeFor(source), ...preloads(source), ...args];
  };
}

/**
 * Runs test files as subtests of `t`, with `env` added to their environment. Resolves when all files have been queued,
 * not when they have finished.
 */
export async function spawnTests(
  t: Test,
  sources: readonly string[],
  { env }: { readonly env: NodeJS.ProcessEnv },
): Promise<void> {
  const commandOf = await prepareCommands(sources);
  for (const source of sources) {
    const [program, ...args] = commandOf(source);
    void t.spawn(program, args, { name: source, buffered: true, env: { ...process.env, ...env }, stdio: 'inherit' });
  }
}
