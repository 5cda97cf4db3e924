/**
 * The entry point of `make differential`, which sends the same requests to kube-apiserver and to Flotilla's API server
 * and compares the responses. docs/internals/conformance.md describes its environment variables.
 */
import { randomInt } from 'node:crypto';
import { type EndStep, endAll } from '@flotilla/base';
import { controlPlaneMissing } from '../../support/control-plane/control-plane.ts';
import { skipWithout } from '../../support/programs.ts';
import { realCases, record, recordedCases } from './cases.ts';
import { isEffective } from './exchange.ts';
import { compareCases, describeFindings, formatSummary } from './findings.ts';
import type { Compared } from './replay-case.ts';
import { seeds as allSeeds } from './seeds.ts';
import { startOurServer } from './servers.ts';

function fail(message: string): never {
  console.error(`differential: ${message}`);
  process.exit(2);
}

function wholeNumber(name: string): number | undefined {
  const text = process.env[name];
  if (!text) return undefined;
  return /^\d+$/u.test(text) ? Number(text) : fail(`${name} must be a whole number, not "${text}"`);
}

const { CASE, KINDS, RECORD, REPLAY, SHOW } = process.env;
const seed = wholeNumber('SEED') ?? randomInt(2, 1_000_000);
const requests = wholeNumber('REQUESTS') ?? (REPLAY ? Infinity : 10_000);
if (CASE && !/^\d+(?:,\d+)*$/u.test(CASE)) fail(`CASE must be a list of numbers, not "${CASE}"`);
const only = CASE ? CASE.split(',').map(Number) : undefined;
const seeds = allSeeds.filter(
  ({ object }) => !KINDS || new RegExp(`^(?:${KINDS.replaceAll(',', '|')})$`, 'u').test(object.kind),
);
if (seeds.length === 0) fail(`KINDS=${KINDS} matches no kind; try KINDS=Pod,Service`);
if (SHOW && SHOW !== 'accepted' && SHOW !== 'minor') fail(`SHOW must be accepted or minor, not "${SHOW}"`);
const missing = !REPLAY && (controlPlaneMissing() || skipWithout('upstream'));
if (missing) fail(missing);

/** Prints in full each request that changed the object, or for which the two responses differ. */
function printCase(compared: readonly Compared[]): void {
  for (const { exchange, ours, differences } of compared) {
    const { title, request, answer } = exchange;
    if (differences.length === 0 && !isEffective(exchange, answer)) continue;
    console.log(`# ${title}\n${request.method} ${request.path} ${JSON.stringify(request.body) ?? ''}`);
    if (differences.length > 0) console.log(`Kubernetes: ${JSON.stringify(answer)}\nFlotilla: ${JSON.stringify(ours)}`);
  }
}

const endSteps: EndStep[] = [];
const t = { teardown: (step: EndStep) => void endSteps.unshift(step) };
try {
  if (!REPLAY) console.log(`SEED=${seed}`);
  const cases = REPLAY ? recordedCases(REPLAY, { seeds, only }) : realCases(t, { seed, seeds, only });
  if (RECORD) {
    await record(cases, RECORD, requests);
  } else {
    const outcome = await compareCases({
      cases,
      requests,
      send: await startOurServer(t, seeds),
      onCase(compared, { requests: done, failed }) {
        if (only?.length === 1) printCase(compared);
        else if (process.stderr.isTTY) process.stderr.write(`${done} requests, ${failed} differ\r`);
      },
    });
    for (const text of describeFindings(outcome, SHOW === 'accepted' || SHOW === 'minor' ? SHOW : 'failure'))
      console.log(text);
    if (outcome.failed > 0) console.log(`To repeat these alone: CASE=${[...outcome.failedCases].join(',')}`);
    // Do not check the list of accepted differences when `KINDS` or `CASE` selects only some cases. Such a run does not
    // demonstrate every listed difference, and it lacks the mix of kinds that the list's frequency limits assume.
    const { tally } = outcome;
    const listProblems =
      KINDS || CASE ? [] : [...tally.describeUnwitnessed(), ...tally.describeExcesses(outcome.requests)];
    for (const line of [...listProblems, formatSummary(outcome)]) console.log(line);
    if (outcome.failed > 0 || listProblems.length > 0) process.exitCode = 1;
  }
} finally {
  await endAll(endSteps);
}
