/**
 * The command that runs a test file. Files are named by their sources, so that the output of a deleted source is never run.
 *
 * A single file runs as it was compiled, and a failure names the source line. Several files run joined and without source maps, which
 * saves each of them about a second.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import type { Test } from 'tap';
import { joinTests } from './joined-tests.ts';
import { runDirectory, runVariable } from './run-directory.ts';
import { root } from './suites.ts';

export type Command = readonly [program: string, ...args: string[]];

/**
 * tap loads its hooks into a process through the first variable. With the second, Node 20 reads all CA certificates at each start, which
 * takes three times as long as the rest of the start; no test talks to another machine. The third is set below where it helps.
 */
const unset = ['NODE_OPTIONS', 'NODE_EXTRA_CA_CERTS', 'NODE_COMPILE_CACHE'].flatMap((name) => ['-u', name]);

/** These tests run clusters or mostly compute. They need a seventh to a quarter less CPU time on Node 24 than on Node 20, which lacks Maglev. */
const cheaperOnNode24 = [
  /^packages\/state-store\/(brain|raft|simulator|store)\//,
  /^packages\/control-plane\/(api|apiserver|cel|controllers|dashboard|scheduler)\//,
  /^packages\/addons\//,
  /^test\/(chaos|components|conformance|corruption|csi|differential|e2e|guests|interop|swap)\//,
];

/**
 * These files stay on the installed Node. The first ones follow a user's path through a whole cluster, which must work there too. The
 * regular expressions of the last one take three times as long on Node 24.
 */
const keptOnInstalledNode = /\/(newcomer|readme|default-cluster|oldest-node|laptop|hostile-custom-objects)\./;

/** All other tests run on the installed Node, with the same packages inside. */
function nodeFor(source: string): string {
  const node24 = join(root, '.node/24/bin/node');
  const isCheaper = cheaperOnNode24.some((pattern) => pattern.test(source)) && !keptOnInstalledNode.test(source);
  return isCheaper && existsSync(node24) ? node24 : process.execPath;
}

/** Returns the path of the compiled test in the repository. */
function compiled(source: string): string {
  return relative(root, resolve(root, source))
    .replace(/(^|\/)test\//, '$1dist-test/')
    .replace(/\.ts$/, '.js');
}

function preloads(source: string): readonly string[] {
  // Loading fast-check takes a tenth of a second, so only the tests that use it get its seed.
  const hasProperties = readFileSync(resolve(root, source), 'utf8').includes("'fast-check'");
  const modules = [
    'untraced-promises.js',
    ...(hasProperties ? ['property-seed.js'] : []),
    ...(process.env['PAUSES'] ? ['pauses.js'] : []),
  ];
  return modules.flatMap((name) => ['--import', new URL(name, import.meta.url).href]);
}

/** Returns the prefix of a command that keeps what a test does as root away from the machine. */
function isolation(source: string): readonly string[] {
  if (process.getuid?.() !== 0) return [];
  const text = readFileSync(resolve(root, source), 'utf8');
  // containerd's CNI plugins add links and routes, turn on forwarding, and cache their results. A guest adds a link and routes too.
  if (/containerd-(bench|cluster)|bootGuest/.test(text)) {
    const script = 'PATH=$PATH:/usr/sbin ip link set lo up; mount --mkdir -t tmpfs none /var/lib/cni; exec "$@"';
    return ['unshare', '--net', '--mount', 'sh', '-ec', script, 'sh'];
  }
  // Root's image store is the machine's, and loaded or pulled images stay in it.
  if (text.includes('keepsRoot: true') && /loadImages\(|pushAttackerImage\(/.test(text)) {
    const script = 'own=$(mktemp -d); trap \'rm -rf "$own"\' EXIT; mount --mkdir --bind "$own" /var/lib/flotilla; "$@"';
    return ['unshare', '--mount', 'sh', '-ec', script, 'sh'];
  }
  // Other tests compare the mounts before and after a step, and their namespaces inherit those of the machine.
  if (text.includes("execFileSync('mount'") && !text.includes("'unshare'")) return ['unshare', '--mount'];
  return [];
}

/** How Node finds a test's code: the variables that it needs, and its last arguments. */
interface Program {
  readonly variables: readonly string[];
  readonly args: readonly string[];
}

async function preparePrograms(sources: readonly string[]): Promise<(source: string) => Program> {
  if (sources.length === 1)
    return (source) => ({ variables: [], args: ['--enable-source-maps', join(root, compiled(source))] });
  const directory = runDirectory();
  // `make coverage` counts the lines of each module, so then no test is joined.
  const joined = process.env['NODE_V8_COVERAGE']
    ? new Set()
    : await joinTests(sources.map(compiled), { root, directory });
  const shared = `${runVariable}=${directory}`;
  // From Node 22 on, the joined modules are compiled only once for the whole run.
  const compileCache = `NODE_COMPILE_CACHE=${join(directory, 'compiled')}`;
  return (source) =>
    joined.has(compiled(source))
      ? { variables: [shared, compileCache], args: [join(directory, compiled(source))] }
      : { variables: [shared], args: [join(root, compiled(source))] };
}

/** Returns a function that gives the command for each of `sources`. */
export async function prepareCommands(sources: readonly string[]): Promise<(source: string) => Command> {
  const findProgram = await preparePrograms(sources);
  return (source) => {
    const { variables, args } = findProgram(source);
    return ['env', ...unset, ...variables, ...isolation(source), nodeFor(source), ...preloads(source), ...args];
  };
}

/** Runs test files as subtests of `t`, with `env` added to their environment. Resolves when all are queued. */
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
