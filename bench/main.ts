/**
 * The command that runs the benchmarks: `node bench/dist/main.js [--runs N] [--scale X] [names…]`. It runs them
 * sequentially, prints progress to stderr and the result table to stdout. When a benchmark has finished at its full
 * scale, its samples are saved in `results/main-line.json`.
 */
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { OperatingError, errorCodeOf, errorMessageOf } from '@flotilla/base';
import { catalog } from './catalog.ts';
import { type Measured, type Machine, type ReportedRow, describeMachine, reportedRows, table } from './report.ts';
import { openResultsFile } from './results-file.ts';
import { endWithScopes } from '#support/scope.js';

const resultsFile = openResultsFile<{ machine: Machine; rows: readonly ReportedRow[] }>('main-line.json');
const flotillaCommand = fileURLToPath(new URL('../../packages/cli/bin/flotilla.js', import.meta.url));

const say = (line: string): void => void process.stderr.write(`${line}\n`);

interface Order {
  readonly names: readonly string[];
  readonly runs: number | undefined;
  readonly scale: number;
}

/**
 * Parses the command-line arguments.
 * @throws OperatingError `BENCH_USAGE` if an option or a benchmark name is invalid
 */
function parseOrder(args: readonly string[]): Order {
  const known = Object.keys(catalog);
  const usage = `usage: main.js [--runs N] [--scale X] [${known.join('|')}]…`;
  try {
    const { values, positionals } = parseArgs({
      args: [...args],
      options: { runs: { type: 'string' }, scale: { type: 'string' } },
      allowPositionals: true,
    });
    const unknown = positionals.filter((name) => !known.includes(name));
    if (unknown.length > 0) throw new Error(`there is no benchmark ${unknown.join(', ')}`);
    if (values.runs !== undefined && !/^[1-9]\d{0,3}$/.test(values.runs))
      throw new Error('--runs must be an integer from 1 to 9999');
    const scale = Number(values.scale ?? 1);
    if (!(scale > 0)) throw new Error('--scale must be a number above 0, such as 0.1');
    return {
      scale,
      names: positionals.length === 0 ? known : positionals,
      runs: values.runs === undefined ? undefined : Number(values.runs),
    };
  } catch (error) {
    throw new OperatingError('BENCH_USAGE', `${errorMessageOf(error)}\n${usage}`, { cause: error });
  }
}

/**
 * Checks that the benchmarks can run on this machine.
 * @throws OperatingError if the platform is not Linux or Flotilla has not been built
 */
function checkMachine(): void {
  if (process.platform !== 'linux')
    throw new OperatingError('BENCH_PLATFORM', 'the benchmarks read /proc: run them on Linux');
  const { status } = spawnSync(process.execPath, [flotillaCommand, 'version'], { stdio: 'ignore' });
  if (status !== 0) throw notBuilt();
}

function notBuilt(cause?: unknown): OperatingError {
  return new OperatingError(
    'BENCH_NOT_BUILT',
    'Flotilla is not built, or the build is incomplete: run `make build` first',
    {
      cause,
    },
  );
}

async function runOne(name: string, { runs, scale }: Order): Promise<Measured> {
  const { benchmark } = (await catalog[name]?.()) ?? {};
  if (!benchmark) throw new Error(`there is no benchmark ${name}`);
  const count = runs ?? benchmark.runs;
  say(`${name}: ${count} ${count === 1 ? 'run' : 'runs'}`);
  const machine = describeMachine();
  const rows = await benchmark.run({ runs: count, scale, say: (line) => say(`  ${line}`) });
  // A benchmark returns no rows if a program that it needs is missing.
  if (scale === 1 && rows.length > 0 && benchmark.isCheck !== true) {
    resultsFile.save(name, { machine, rows: reportedRows(rows) });
    say(`  saved in ${resultsFile.path}`);
  }
  return { benchmark: name, rows };
}

/** Runs the selected benchmarks in order. If one fails, the error is printed and the remaining benchmarks still run. */
async function runAll(order: Order): Promise<readonly Measured[]> {
  const measured: Measured[] = [];
  for (const name of order.names) {
    try {
      measured.push(await runOne(name, order));
    } catch (error) {
      if (errorCodeOf(error) === 'ERR_MODULE_NOT_FOUND') throw notBuilt(error);
      say(`${name} failed: ${errorMessageOf(error)}`);
      process.exitCode = 1;
    }
  }
  return measured;
}

function titleOf({ cpu, cores, memoryGiB, node, etcd, loadBefore }: Machine): string {
  const peer = etcd === undefined ? 'no etcd' : `etcd ${etcd}`;
  return `${cpu}, ${cores} cores, ${memoryGiB} GiB; Node ${node}, ${peer}; load ${loadBefore.toFixed(1)} at the start`;
}

async function main(): Promise<void> {
  const order = parseOrder(process.argv.slice(2));
  checkMachine();
  const machine = describeMachine();
  say(titleOf(machine));
  if (machine.loadBefore > 0.5)
    say('The machine is busy, so the measured times will be too high. CPU times are affected least.');
  const measured = await runAll(order);
  if (measured.length === 0) return;
  process.stdout.write(`\n${titleOf(machine)}\n\n${table(measured)}\n`);
  if (order.scale !== 1) say('\nThe results were not saved, because the benchmarks did not run at their full scale.');
}

endWithScopes(say);
main().catch((error: unknown) => {
  say(error instanceof OperatingError ? error.message : String(error instanceof Error ? error.stack : error));
  process.exitCode = 1;
});
