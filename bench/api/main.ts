/**
 * `make bench-api [RUNS=5] [SECONDS=2]`: our API server beside the real API machinery, the same load of 1 KB objects on
 * both, in alternating rounds. Arguments (`memory`, `pods`, `calls`, `watches`, `access`) choose parts of it.
 * Prints each row with its ratio; a row counts when both have managed fields, validation and authorization on, which they have.
 */
import { loadavg } from 'node:os';
import type { Teardown } from '#e2e/support/cluster.js';
import { endWithScopes, withScope } from '#e2e/support/scope.js';
import { ratiosOf, summaryOf } from '../statistics.ts';
import { measureAccess } from './access.ts';
import type { Connection } from './connection.ts';
import { checked, fill, rateOf } from './load.ts';
import { measureObjectMemory, measurePodMemory } from './memory.ts';
import { type ApiSide, startSides } from './sides.ts';
import { measureWatches } from './watches.ts';

const runs = Number(process.env['RUNS'] ?? 5);
const seconds = Number(process.env['SECONDS'] ?? 2);
const parts = process.argv.slice(2);
const wants = (part: 'memory' | 'pods' | 'calls' | 'watches' | 'access'): boolean =>
  parts.length === 0 || parts.includes(part);
const text = 'x'.repeat(1_000);
const listed = 5_000;

interface Row {
  readonly name: string;
  readonly clients: number;
  /** The ratio of calls a second that is asked. */
  readonly goal: number;
  /** One call of a client. */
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
  { name: 'create, 20 clients', clients: 20, goal: 2, call: create },
  { name: 'create, 1 client', clients: 1, goal: 1.5, call: create },
  { name: 'get, 20 clients', clients: 20, goal: 2, call: get },
  { name: 'merge patch, 20 clients', clients: 20, goal: 2.5, call: patch },
  { name: `list of ${listed}, 1 client`, clients: 1, goal: 5, call: list('') },
  { name: 'list of 500, 4 clients', clients: 4, goal: 4, call: list('?limit=500') },
];

const measure = ({ call, clients }: Row, side: ApiSide): Promise<number> =>
  rateOf(side.connect, (connection) => call(side, connection), { clients, seconds });

async function makeNamespace(side: ApiSide): Promise<void> {
  const connection = await side.connect();
  const namespace = { apiVersion: 'v1', kind: 'Namespace', metadata: { name: 'made' } };
  await checked(connection.send('POST', '/api/v1/namespaces', JSON.stringify(namespace)));
  connection.close();
}

async function measureSpeed(scope: Teardown): Promise<void> {
  process.stderr.write(`load at the start: ${loadavg()[0]?.toFixed(1)}; ${runs} rounds of ${seconds} s a row\n`);
  const all = await startSides(scope);
  const { plain, custom, real } = all;
  const sides = [plain, custom, real];
  const pairs = [
    { ours: plain, suffix: '' },
    { ours: custom, suffix: ', custom resources' },
  ];
  // The real one has no core API server that would know of namespaces.
  await makeNamespace(plain);
  for (const side of sides) {
    await fill(side, listed, (index) => side.body(nameOf(index), text));
    process.stderr.write(`${side.name}: ${listed} objects are there\n`);
  }
  for (const row of wants('calls') ? rows : []) {
    const rates = new Map(sides.map((side): [ApiSide, number[]] => [side, []]));
    // The first round of a row is not counted: caches fill, and V8 compiles.
    for (const side of sides) await measure(row, side);
    for (let run = 0; run < runs; run++) for (const [side, samples] of rates) samples.push(await measure(row, side));
    const theirs = rates.get(real) ?? [];
    for (const pair of pairs) {
      const ours = rates.get(pair.ours) ?? [];
      const { median, min, max } = summaryOf(ratiosOf(ours, theirs));
      const perSecond = [ours, theirs].map((samples) => `${summaryOf(samples).median.toFixed(0)}/s`).join(' | ');
      const ratio = `${median.toFixed(2)} (${min.toFixed(2)} to ${max.toFixed(2)})`;
      const verdict = median >= row.goal ? 'PASS' : 'short';
      const name = `${row.name}${pair.suffix}`;
      process.stdout.write(`| ${name} | ${perSecond} | ${ratio} | at least ${row.goal}: ${verdict} |\n`);
    }
  }
  for (const { ours, suffix } of wants('watches') ? pairs : []) {
    await measureWatches([ours, real], { runs, seconds, suffix });
  }
  if (wants('access')) await measureAccess(all, { runs, seconds });
}

endWithScopes((line) => process.stderr.write(`${line}\n`));
process.stdout.write('| row | Flotilla | Kubernetes | ratio | goal |\n| --- | ---: | ---: | ---: | ---: |\n');
if (wants('memory')) await measureObjectMemory(text);
if (wants('pods')) await measurePodMemory();
if (wants('calls') || wants('watches') || wants('access')) await withScope(measureSpeed);
