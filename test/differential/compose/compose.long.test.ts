/** Compares `flotilla compose` with Docker Compose on a real Docker engine. */
import { fullSizeOnly, seed } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import { hostsMissing } from '../../support/hosts/hosts.ts';
import { skipWithout } from '../../support/programs.ts';
import { missingTools } from '../../support/tools.ts';
import { type Origin, createTally, readPatterns } from '../accepted.ts';
import { cases } from './cases.ts';
import { type Comparison, type Verdict, compareHistories } from './compare.ts';
import { randomHistory } from './generate.ts';
import { type History, describeStep } from './history.ts';
import { shrink } from './shrink.ts';
import { startTestbed } from './testbed.ts';
import { type Difference, acceptedHeading, isAcceptable } from './view.ts';

const count = Number(process.env['COMPOSE_HISTORIES'] ?? 200);
const maxShrunk = Number(process.env['SHRINK'] ?? 1);
const patienceMs = Number(process.env['PATIENCE_SECONDS']) * 1000 || undefined;

function shrinkDifference({ played, differences }: Verdict, comparison: Comparison): Promise<History> {
  const isSame = (one: Difference): boolean => one.path === differences[0]?.path && !comparison.isAccepted(one);
  return shrink(played, async (candidates) => {
    const verdicts = await compareHistories(candidates, comparison);
    return candidates.filter((_, index) => verdicts[index]?.differences.some(isSame));
  });
}

const skip =
  fullSizeOnly.skip ||
  hostsMissing() ||
  missingTools('cc', 'containerd', 'iptables') ||
  skipWithout('docker-compose') ||
  skipWithout('debian-docker');

t.test('Compose projects have the same histories on Flotilla as on Docker', { skip }, async (t) => {
  const testbed = await startTestbed(t, patienceMs);
  const patterns = readPatterns(acceptedHeading);
  const tally = createTally(patterns);
  const comparison: Comparison = {
    testbed,
    cacheDirectory: process.env['ORACLE_CACHE'] ?? testbed.directory,
    isAccepted: (one) => isAcceptable(one) && patterns.some((pattern) => pattern.matches(one)),
  };

  async function compare(t: Test, named: Readonly<Record<string, History>>, origin?: Origin): Promise<void> {
    const verdicts = await compareHistories(Object.values(named), { ...comparison, usesExecutable: named === cases });
    const failed: Verdict[] = [];
    for (const [index, verdict] of verdicts.entries()) {
      const name = Object.keys(named)[index] ?? '';
      const differences = verdict.differences.filter(
        (one) => !(isAcceptable(one) && tally.accept(one, origin ?? { case: name, step: 0 })),
      );
      const report = {
        services: JSON.stringify(verdict.played.services),
        steps: verdict.played.steps.map(describeStep),
        differences: differences.map((one) => one.difference),
        messages: verdict.messages,
      };
      if (!t.ok(differences.length === 0, name, report)) failed.push({ ...verdict, differences });
      else if (verdict.isRace) t.comment('Docker differed between its runs');
      else t.comment(`${report.steps.length} steps, ${verdict.differences.length} accepted differences`);
    }
    for (const one of failed.slice(0, maxShrunk))
      t.comment(`${one.differences[0]?.path} differs in ${JSON.stringify(await shrinkDifference(one, comparison))}`);
    t.comment(`CPU so far: ${testbed.describeCpuUse()}`);
  }

  await t.test('both agree on the fixed histories', async (t) => {
    await compare(t, cases, 'witness');
    t.same(tally.describeUnwitnessed(), [], 'each accepted difference still exists');
  });
  await t.test('both agree on random histories', async (t) => {
    const seeds = Array.from({ length: count }, (_, i) => seed + i);
    await compare(t, Object.fromEntries(seeds.map((one) => [`seed ${one}`, randomHistory(one)])));
    t.same(tally.describeExcesses(count), [], 'no accepted difference exceeds its share');
  });
});
