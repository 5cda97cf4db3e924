/**
 * The command that runs the store benchmarks against both Flotilla and real etcd:
 * `node bench/dist/store/main.js [options] [names…]`. It makes one pass for each `--node`, and prints progress to
 * stderr and tables to stdout. A pass over all benchmarks without failures is saved in
 * `bench/results/store-nodeNN.json`. Any other pass is saved only if `--out` is given.
 */
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { missingTools } from '#support/tools.js';
import { programPath } from '#support/programs.js';
import { describeMachine } from '../report.ts';
import { endWithScopes } from '#support/scope.js';
import { catalog } from './catalog.ts';
import { type Pass, costTable, parseNodeMajorVersion, reportedRow, storeTable, writePass } from './report.ts';
import { memberCommands } from './sides.ts';

const resultsDirectory = fileURLToPath(new URL('../../results/', import.meta.url));

const say = (line: string): void => void process.stderr.write(`${line}\n`);

interface Order {
  readonly names: readonly string[];
  readonly runs: number;
  readonly seconds: number;
  readonly nodes: readonly string[];
  readonly peerEtcd: string;
  readonly out: string | undefined;
}

const usage = `usage: main.js [options] [${Object.keys(catalog).join('|')}]…
  --runs N          number of rounds for each store (default: 5)
  --seconds S       duration of the load in each round (default: 3)
  --node PATH       Node.js binary for Flotilla's members (default: the current one); repeat for more passes
  --peer-etcd PATH  etcd binary to compare with (default: etcd 3.7, which \`make bench\` builds)
  --out FILE        save the samples to this file, even if only some benchmarks are run`;

/**
 * Parses the command-line arguments.
 * @throws OperatingError `BENCH_USAGE` if an option or a benchmark name is invalid
 */
function parseOrder(args: readonly string[]): Order {
  const known = Object.keys(catalog);
  try {
    const { values, positionals } = parseArgs({
      args: [...args],
      options: {
        runs: { type: 'string', default: '5' },
        seconds: { type: 'string', default: '3' },
        node: { type: 'string', multiple: true },
        'peer-etcd': { type: 'string', default: programPath('etcd') },
        out: { type: 'string' },
      },
      allowPositionals: true,
    });
    const unknown = positionals.filter((name) => !known.includes(name));
    if (unknown.length > 0) throw new Error(`there is no benchmark ${unknown.join(', ')}`);
    const wholeNumber = (name: 'runs' | 'seconds'): number => {
      if (!/^[1-9]\d{0,3}$/.test(values[name])) throw new Error(`--${name} must be an integer from 1 to 9999`);
      return Number(values[name]);
    };
    const nodes = values.node ?? [process.execPath];
    if (values.out !== undefined && nodes.length > 1)
      throw new Error('--out cannot be combined with more than one --node');
    return {
      names: positionals.length === 0 ? known : positionals,
      runs: wholeNumber('runs'),
      seconds: wholeNumber('seconds'),
      nodes,
      peerEtcd: values['peer-etcd'],
      out: values.out,
    };
  } catch (error) {
    throw new OperatingError('BENCH_USAGE', `${errorMessageOf(error)}\n${usage}`, { cause: error });
  }
}

/**
 * Checks that the store benchmarks can run on this machine.
 * @throws OperatingError if the platform is not Linux, or if etcd or h2load is missing
 */
function checkMachine({ peerEtcd }: Order): void {
  if (process.platform !== 'linux')
    throw new OperatingError('BENCH_PLATFORM', 'the benchmarks read /proc: run them on Linux');
  const missing = missingTools(peerEtcd, 'h2load');
  if (missing !== false)
    throw new OperatingError('BENCH_TOOLS', `${missing}: apt-get install etcd-server nghttp2-client`);
}

/**
 * Returns the version that a Node.js binary reports.
 * @throws OperatingError `BENCH_NODE` if the binary cannot be run
 */
function versionOf(node: string): string {
  const { stdout, status } = spawnSync(node, ['--version'], { encoding: 'utf8' });
  if (status !== 0) throw new OperatingError('BENCH_NODE', `${node} is not a working Node.js binary`);
  return stdout.trim();
}

/**
 * Returns the first of the given Node.js binaries for each major version. Results are saved by major version, so a
 * second binary of the same version would overwrite the results of the first.
 */
function oneOfEachMajor(nodes: readonly string[]): readonly string[] {
  const byMajor = new Map<string, string>();
  for (const node of nodes) {
    const major = parseNodeMajorVersion(versionOf(node));
    if (byMajor.has(major)) say(`skipping ${node}: another Node ${major} binary is already being measured`);
    else byMajor.set(major, node);
  }
  return [...byMajor.values()];
}

async function onePass(order: Order, node: string): Promise<Pass> {
  const { names, runs, seconds, peerEtcd } = order;
  const machine = { ...describeMachine(peerEtcd), node: versionOf(node) };
  say(`Node ${machine.node} beside etcd ${machine.etcd}; load ${machine.loadBefore.toFixed(1)}`);
  const rows: Pass['rows'][number][] = [];
  for (const name of names) {
    say(name);
    try {
      const benchmark = await catalog[name]?.();
      const commands = memberCommands({ node, peerEtcd });
      const measured = await benchmark?.run({ runs, seconds, commands, say: (line) => say(`  ${line}`) });
      rows.push(...(measured ?? []).map((row) => reportedRow(name, row, Number(parseNodeMajorVersion(machine.node)))));
    } catch (error) {
      say(`${name} failed: ${errorMessageOf(error)}`);
      process.exitCode = 1;
    }
  }
  return { machine, rows };
}

function keep({ names, out }: Order, pass: Pass): void {
  const whole = names.length === Object.keys(catalog).length && process.exitCode === undefined;
  const file =
    out ?? (whole ? `${resultsDirectory}store-node${parseNodeMajorVersion(pass.machine.node)}.json` : undefined);
  if (file === undefined) return say('The results were not saved: use --out, or run all benchmarks without failures.');
  writePass(file, pass);
  say(`Saved the results in ${file}`);
}

async function main(): Promise<void> {
  const order = parseOrder(process.argv.slice(2));
  checkMachine(order);
  const passes: Pass[] = [];
  for (const node of oneOfEachMajor(order.nodes)) {
    const pass = await onePass(order, node);
    passes.push(pass);
    keep(order, pass);
  }
  const machine = passes[0]?.machine;
  if (!machine) return;
  const nodes = passes.map((pass) => pass.machine.node).join(' and ');
  process.stdout.write(
    `\n${machine.cpu}, ${machine.cores} cores, ${machine.memoryGiB} GiB, Linux ${machine.kernel}; Node ${nodes}, etcd ${machine.etcd}; ` +
      `load ${machine.loadBefore.toFixed(1)} at the start; ${order.runs} rounds of ${order.seconds} s\n\n${storeTable(passes)}\n`,
  );
  for (const pass of passes)
    process.stdout.write(`\nCosts of a round, medians, Node ${pass.machine.node}\n\n${costTable(pass)}\n`);
}

endWithScopes(say);
main().catch((error: unknown) => {
  say(error instanceof OperatingError ? error.message : String(error instanceof Error ? error.stack : error));
  process.exitCode = 1;
});
