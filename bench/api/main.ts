/**
 * The entry point of `make bench NAME=api [RUNS=5] [SECONDS=2]`. It compares Flotilla's API server with kube-apiserver under
 * the same load of 1 KB objects, in alternating rounds, and prints each result with the ratio between the two. The
 * arguments `memory`, `pods`, `calls`, `watches`, `access` and `client-go` select parts of the benchmark. For a fair comparison,
 * managed fields, validation and authorization are enabled on both servers.
 */
import { loadavg } from 'node:os';
import type { Teardown } from '#support/cluster.js';
import { endWithScopes, withScope } from '#support/scope.js';
import { programPath } from '#support/programs.js';
import { enterOwnNetwork } from '../kubernetes/control-planes.ts';
import { describeMachine } from '../report.ts';
import { pairwiseRatios, summarizeSamples } from '../statistics.ts';
import { measureAccess } from './access.ts';
import { measureClientGo } from './client-go.ts';
import type { Connection } from './connection.ts';
import { checked, fill, measureCallRate } from './load.ts';
import { measureObjectMemory, measurePodMemory } from './memory.ts';
import { type ApiSide, startSides } from './sides.ts';
import { measureWatches } from './watches.ts';
import { keepPrintedResults, printResult } from './printed-results.ts';

const runs = Number(process.env['RUNS'] ?? 5);
const seconds = Number(process.env['SECONDS'] ?? 2);
const parts = process.argv.slice(2);
const wants = (part: 'memory' | 'pods' | 'calls' | 'watches' | 'access' | 'client-go'): boolean =>
  parts.length === 0 || parts.includes(part);
const text = 'x'.repeat(1_000);
const listed = 5_000;

interface Row {
  readonly name: string;
  readonly clients: number;
  /** Sends one request of the type that this row measures. */
  call(side: ApiSide, connection: Connection): Promise<unknown>;
}

let names = 0;

const nameOf = (index: number): string => `listed-${index % listed}`;

const create: Row['call'] = (side, connection) => {
  const name = `made-${process.pid}-${names++}`;
  return checked(connection.send('POST', side.path.replace('default', 'made'), side.body(name, text)));
};
const get: Row['call'] = ({ path }, connection) => checked(connection.send('GET', `${path}/${nameOf(names++)}`));
const patch: Row['call'] = ({ path }, connection) => {
  const body = JSON.stringify({ data: { count: `${names}` } });
  return checked(connection.send('PATCH', `${path}/${nameOf(names++)}`, body, 'application/merge-patch+json'));
};
const list = (query: string): Row['call'] => {
  return ({ path }, connection) => checked(connection.send('GET', `${path}${query}`));
};

const rows: readonly Row[] = [
  { name: 'create, 20 clients', clients: 20, call: create },
  { name: 'create, 1 client', clients: 1, call: create },
  { name: 'get, 20 clients', clients: 20, call: get },
  { name: 'merge patch, 20 clients', clients: 20, call: patch },
  { name: `list of ${listed}, 1 client`, clients: 1, call: list('') },
  { name: 'list of 500, 4 clients', clients: 4, call: list('?limit=500') },
];

const measure = ({ call, clients }: Row, side: ApiSide): Promise<number> =>
  measureCallRate(side.connect, (connection) => call(side, connection), { clients, seconds });

async function makeNamespace(side: ApiSide): Promise<void> {
  const connection = await side.connect();
  const namespace = { apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'made' } };
  await checked(connection.send('POST', '/api/v1/namespaces', JSON.stringify(namespace)));
  connection.close();
}

async function measureSpeed(scope: Teardown): Promise<void> {
  process.stderr.write(`load at the start: ${loadavg()[0]?.toFixed(1)}; ${runs} rounds of ${seconds} s a row\n`);
  const all = await startSides(scope);
  const pairs = [
    { ...all.plain, suffix: '' },
    { ...all.custom, suffix: ', custom resources' },
  ];
  const sides = pairs.flatMap(({ ours, real }) => [ours, real]);
  for (const side of [all.plain.ours, all.plain.real]) await makeNamespace(side);
  for (const side of sides) {
    await fill(side, listed, (index) => side.body(nameOf(index), text));
    process.stderr.write(`${side.name}: created ${listed} objects\n`);
  }
  for (const row of wants('calls') ? rows : []) {
    const rates = new Map(sides.map((side): [ApiSide, number[]] => [side, []]));
    // Run one unmeasured round first, so that caches are filled and V8 has compiled the hot code.
    for (const side of sides) await measure(row, side);
    for (let run = 0; run < runs; run++) for (const [side, samples] of rates) samples.push(await measure(row, side));
    for (const pair of pairs) {
      const [ours, theirs] = [rates.get(pair.ours) ?? [], rates.get(pair.real) ?? []];
      const { median, min, max } = summarizeSamples(pairwiseRatios(ours, theirs));
      const perSecond = [ours, theirs].map((samples) => `${summarizeSamples(samples).median.toFixed(0)}/s`).join(' | ');
      const ratio = `${median.toFixed(2)} (${min.toFixed(2)} to ${max.toFixed(2)})`;
      const name = `${row.name}${pair.suffix}`;
      printResult(`| ${name} | ${perSecond} | ${ratio} | |\n`);
    }
  }
  for (const { ours, real, suffix } of wants('watches') ? pairs : []) {
    await measureWatches([ours, real], { runs, seconds, suffix });
  }
  if (wants('access')) await measureAccess(all, { runs, seconds });
}

await enterOwnNetwork();
const machine = describeMachine(programPath('etcd'));
endWithScopes((line) => process.stderr.write(`${line}\n`));
printResult('| row | Flotilla | Kubernetes | ratio | goal |\n| --- | ---: | ---: | ---: | ---: |\n');
if (wants('memory')) await measureObjectMemory(text);
if (wants('pods')) await measurePodMemory();
if (wants('calls') || wants('watches') || wants('access')) await withScope(measureSpeed);
if (wants('client-go'))
  await withScope(async (scope) => {
    const { ours, real } = (await startSides(scope)).plain;
    await measureClientGo([ours, real], runs);
  });
if (parts.length === 0) keepPrintedResults(machine);
