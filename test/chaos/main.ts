/**
 * The entry point of `make chaos MINUTES=…`. It runs chaos rounds against the store until the time is up, and then
 * rolls a Deployment while leaders are killed. Further variables:
 * - `SEED`: the seed of the first round.
 * - `MEMBERS`: the initial number of members in each round.
 * - `FAULTS`: a comma-separated list of the faults and changes to inject. If it is set, the Deployment is not rolled.
 * - `NAMESPACES`: which rounds run in network namespaces, `all` or `none`. Default: every fourth round, if the machine
 *   supports it.
 */
import { endWithScopes, withScope } from '../support/scope.ts';
import { happenings } from './faults/counts.ts';
import { namespacesMissing } from './namespaces.ts';
import { runRolling } from './rolling.ts';
import { runRounds } from './rounds.ts';
import { failureLines, headLine, rollingLine, roundLine } from './table.ts';

const { MINUTES = '2', SEED, MEMBERS, FAULTS, NAMESPACES = 'some' } = process.env;
const wanted = FAULTS === undefined ? undefined : happenings.filter((name) => FAULTS.split(',').includes(name));
const seed = Number(SEED ?? Date.now() % 1_000_000);
const members = MEMBERS === undefined ? undefined : Number(MEMBERS);
const say = (line: string): void => void process.stdout.write(`${line}\n`);
const missing = NAMESPACES === 'none' ? 'none are wanted' : namespacesMissing();
const inNamespaces = (round: number): boolean => missing === undefined && (NAMESPACES === 'all' || round % 4 === 3);

endWithScopes(say);
if (missing !== undefined) say(`No round will run in network namespaces: ${missing}.`);
say(headLine());
for await (const round of runRounds({ minutes: Number(MINUTES), seed, members, wanted, inNamespaces })) {
  say(roundLine(round));
  const failures = failureLines(round);
  for (const line of failures) say(line);
  if (failures.length > 0) process.exitCode = 1;
}
if (FAULTS === undefined) await roll();
// Exit explicitly, because the clients of a round that never settled would keep the process alive.
process.exit();

async function roll(): Promise<void> {
  const report = await withScope((scope) => runRolling(scope, { seed, rollouts: 6, killsEach: 3 }));
  say(rollingLine(report));
  if (report.wrong.length > 0) process.exitCode = 1;
}
