/**
 * The entry point of `make bench NAME=shapes`, which checks on generated states and requests that no request can stop
 * the store or the API server. bench/README.md has the rules and the settings.
 */
import { randomInt } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { endWithScopes } from '#support/scope.js';
import { enterOwnNetwork } from '../kubernetes/control-planes.ts';
import { roundNumber } from '../results-file.ts';
import { apiTarget } from './api/index.ts';
import { diceFor } from './dice.ts';
import { storeTarget } from './store/index.ts';
import type { Side, Target } from './target.ts';
import { type OnOutcome, type Trial, runTrials } from './trials.ts';
import { type Miss, type Outcome, besidePeer, findMisses, findPeerMisses, ratioToPeer } from './verdicts.ts';

const targets: Readonly<Record<string, Target>> = { store: storeTarget, api: apiTarget };

/** A miss counts if this many runs in a row show it. */
const runsToConfirm = 3;

const wordsOf = (variable: string): readonly string[] | undefined =>
  process.env[variable]?.match(/[^\s,]+/gu) ?? undefined;
const seed = Number(process.env['SEED'] || randomInt(2 ** 31));
const count = Number(process.env['COUNT'] || 200);
const sides = wordsOf('SIDES') ?? ['flotilla', 'peer'];
const names = wordsOf('TARGET') ?? Object.keys(targets);
const ids =
  wordsOf('SHAPE') ??
  Array.from({ length: count }, (_, index) => `${names[index % names.length]}/${Math.floor(index / names.length)}`);

function firstTrial(id: string): Trial {
  const target = targets[id.split('/')[0] ?? ''];
  if (!target) throw new Error(`${id} names no target: choose among ${Object.keys(targets).join(', ')}`);
  const shape = target.generate(diceFor(seed, id));
  return { id, target, shape, isAlone: false, outcomes: { flotilla: {}, peer: {} } };
}

function describeOutcome(outcome: Outcome): string {
  if ('failure' in outcome) return `FAILED in ${outcome.failure}`;
  const cell = (value: number): string => value.toFixed(0).padStart(5);
  const { cpuMs, growthMiB, peakMiB, waitMs, answer } = outcome;
  return `CPU ${cell(cpuMs)} ms, memory +${cell(growthMiB)} to ${cell(peakMiB)} MiB, wait ${cell(waitMs)} ms: ${answer}`;
}

const printOutcome: OnOutcome = ({ id }, { side, factor }, outcome) =>
  console.error(`${id.padEnd(10)} ${side.padEnd(8)} ×${String(factor).padEnd(2)} ${describeOutcome(outcome)}`);

const missesOf = ({ shape, outcomes }: Trial): readonly Miss[] => [
  ...findMisses(outcomes.flotilla, shape.isOneLargeWrite === true ? outcomes.peer : {}),
  ...findPeerMisses(outcomes.flotilla, outcomes.peer),
];

interface Suspect {
  readonly trial: Trial;
  /** The misses of the trial whose rules every earlier run of its shape also broke. */
  readonly misses: readonly Miss[];
}

/** Runs the suspects again, and returns those that break the same rule again. */
async function confirm(suspects: readonly Suspect[]): Promise<readonly Suspect[]> {
  const repeats = suspects.map(({ trial, misses }) => {
    const breaks = (rule: Miss['rule']): boolean => misses.some((miss) => miss.rule === rule);
    const repeat: Trial = { ...firstTrial(trial.id), isAlone: breaks('survival') };
    return { repeat, breaks };
  });
  await runTrials(
    repeats.map(({ repeat }) => repeat),
    'flotilla',
    printOutcome,
  );
  const needPeer = repeats.filter(
    ({ repeat, breaks }) => breaks('peer') || (repeat.shape.isOneLargeWrite === true && breaks('wait')),
  );
  await runTrials(
    needPeer.map(({ repeat }) => repeat),
    'peer',
    printOutcome,
  );
  return repeats
    .map(({ repeat, breaks }) => ({ trial: repeat, misses: missesOf(repeat).filter(({ rule }) => breaks(rule)) }))
    .filter(({ misses }) => misses.length > 0);
}

await enterOwnNetwork();
endWithScopes(console.error);
const matching = new RegExp(process.env['MATCH'] ?? '', 'u');
const trials = ids.map(firstTrial).filter(({ shape }) => matching.test(shape.description));
console.log(`${trials.length} shapes with SEED=${seed}, on Node ${process.version}`);
for (const { id, shape } of trials) console.error(`${id.padEnd(10)} ${shape.description} [${shape.state.name}]`);
for (const side of ['flotilla', 'peer'] satisfies Side[]) {
  if (sides.includes(side)) await runTrials(trials, side, printOutcome);
}

let suspects: readonly Suspect[] = trials
  .map((trial) => ({ trial, misses: missesOf(trial) }))
  .filter(({ misses }) => misses.length > 0);
for (let run = 2; run <= runsToConfirm && suspects.length > 0; run++) {
  console.error(`run ${run} of the shapes that missed: ${suspects.map(({ trial }) => trial.id).join(' ')}`);
  suspects = await confirm(suspects);
}
for (const { trial, misses } of suspects) {
  console.log(`${trial.id}: ${trial.shape.description} [${trial.shape.state.name}]`);
  for (const { rule, detail } of misses) console.log(`  MISS ${rule}, ${detail}`);
}
const peerMisses = trials.filter(({ outcomes }) => findMisses(outcomes.peer).length > 0).length;
if (sides.includes('peer')) console.log(`the peers missed a rule in ${peerMisses} shapes, in one run`);
if (sides.includes('flotilla'))
  console.log(`Flotilla missed a rule in ${suspects.length} of ${trials.length} shapes, in ${runsToConfirm} runs`);
const ratios = trials.flatMap(({ outcomes }) => ratioToPeer(outcomes.flotilla, outcomes.peer) ?? []);
const mean = Math.exp(ratios.reduce((sum, ratio) => sum + Math.log(ratio), 0) / ratios.length);
if (ratios.length > 0)
  console.log(
    `geometric mean of ${ratios.length} ratios to the peer: ${mean.toFixed(2)}; the goal is ${besidePeer.meanMax}`,
  );

const out = process.env['OUT'];
if (out) {
  const shapes = trials.map(({ id, shape, outcomes }) => ({
    id,
    description: shape.description,
    state: shape.state.name,
    ...outcomes,
    misses: suspects.find(({ trial }) => trial.id === id)?.misses,
  }));
  writeFileSync(out, `${JSON.stringify({ seed, node: process.version, shapes }, roundNumber, 1)}\n`);
}
process.exitCode = suspects.length > 0 ? 1 : 0;
