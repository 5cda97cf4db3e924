/**
 * The entry point of `make bench NAME=kubernetes`. It runs Flotilla and upstream Kubernetes alternately under the same load.
 * `bench/README.md` documents the environment variables.
 */
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { errorMessageOf } from '@flotilla/base';
import { endWithScopes, withScope } from '#support/scope.js';
import { programPath } from '#support/programs.js';
import { describeMachine } from '../report.ts';
import { configMaps } from './configmaps.ts';
import { type Side, enterOwnNetwork } from './control-planes.ts';
import { failover } from './failover.ts';
import { load } from './load.ts';
import { type Result, medianOfFigure, formatRowReport, resultsFile } from './report.ts';
import { apiProcesses, burst, large, rollout } from './rollouts.ts';
import { type Row, type Sample, secondsSince } from './row.ts';
import { scheduler, schedulerFamilies, schedulerQueue, schedulerWithApiServer } from './scheduler.ts';
import { webhook } from './webhook.ts';

const rows: Readonly<Record<string, Row>> = {
  rollout,
  configmaps: configMaps,
  webhook,
  scheduler,
  'scheduler-families': schedulerFamilies,
  'scheduler-queue': schedulerQueue,
  'scheduler-and-apiserver': schedulerWithApiServer,
  processes: apiProcesses,
  large,
  burst,
  failover,
  load,
};

const wordsOf = (variable: string): readonly string[] | undefined =>
  process.env[variable]?.match(/[^\s,]+/g) ?? undefined;
const numberOf = (variable: string): number | undefined => wordsOf(variable)?.map(Number)[0];

const scale = numberOf('SCALE') ?? 1;
const wanted = wordsOf('ROWS') ?? Object.keys(rows);
const ours = (wordsOf('NODES') ?? ['24', '20']).map((release) => ({
  name: `Node ${release}`,
  node: fileURLToPath(new URL(`../../../.node/${release}/bin/node`, import.meta.url)),
}));
const results = scale === 1 ? resultsFile.read() : {};

async function takeTurn(name: string, row: Row, side: Side): Promise<Sample> {
  const startMs = performance.now();
  const say = (line: string): void =>
    console.error(`${name}, ${side.name}, ${secondsSince(startMs).toFixed(0)} s: ${line}`);
  const sample: Sample = { figures: {}, usage: {}, curve: [], problems: [] };
  const turn = {
    side,
    sample,
    say,
    scale,
    scaled: (count: number) => Math.ceil(count * scale),
    limitSeconds: numberOf('LIMIT'),
    earlier: (other: string, key: string) => medianOfFigure(results[other]?.samples[side.name], key),
  };
  say('starting');
  await withScope((scope) => row.run({ ...turn, scope })).catch((error: unknown) => {
    sample.problems.push(`failed: ${errorMessageOf(error)}`);
    process.exitCode = 1;
  });
  say([JSON.stringify(sample.figures), ...sample.problems].join('; '));
  return sample;
}

async function measure(name: string, row: Row): Promise<Result> {
  const machine = describeMachine(programPath('etcd'));
  const sides: readonly Side[] = row.peer === undefined ? ours : [...ours, { name: row.peer, node: undefined }];
  const samples: Record<string, Sample[]> = {};
  for (let run = 0; run < (numberOf('RUNS') ?? row.runs); run++) {
    for (const side of sides) (samples[side.name] ??= []).push(await takeTurn(name, row, side));
  }
  return { machine, samples };
}

const mistakes = [
  ...wanted
    .filter((name) => !(name in rows))
    .map((name) => `unknown row ${name}; the rows are ${Object.keys(rows).join(', ')}`),
  ...ours.filter(({ node }) => !existsSync(node)).map(({ node }) => `${node} is missing`),
  ...(scale > 0 && scale <= 1 ? [] : ['SCALE must be above 0 and at most 1']),
];
if (mistakes.length > 0) {
  console.error(mistakes.join('\n'));
  process.exit(2);
}
await enterOwnNetwork();
endWithScopes(console.error);
if (scale < 1)
  console.log(
    `Running at ${scale} of the full size: the verdicts are not meaningful, and the results are not saved.\n`,
  );
for (const [name, row] of Object.entries(rows).filter(([name]) => wanted.includes(name))) {
  const result = await measure(name, row);
  results[name] = result;
  if (scale === 1) resultsFile.save(name, result);
  process.stdout.write(formatRowReport(name, row, result));
}
