/**
 * Compares Flotilla's kubelet with the real one. docs/internals/conformance.md describes the method and its variables.
 */
import { fullSizeOnly, seed } from '@flotilla/base/test/support/test-run';
import t, { type Test } from 'tap';
import { controlPlaneMissing } from '../../support/control-plane/control-plane.ts';
import { skipWithout } from '../../support/programs.ts';
import { missingTools } from '../../support/tools.ts';
import { type Origin, createTally, readPatterns } from '../accepted.ts';
import { cases, witnesses } from './cases.ts';
import { type Comparison, type Verdict, compareLifeCycles } from './compare.ts';
import { randomLifeCycle } from './generate.ts';
import type { LifeCycle } from './life-cycle.ts';
import { startTestbed } from './nodes.ts';
import { openOracle } from './oracle.ts';
import { shrink } from './shrink.ts';

const count = Number(process.env['LIFE_CYCLES'] ?? 100);
const maxShrunk = Number(process.env['SHRINK'] ?? 1);

function shrinkDifference({ lifeCycle, node, differences }: Verdict, comparison: Comparison): Promise<LifeCycle> {
  return shrink(lifeCycle, async (candidates) => {
    const verdicts = await compareLifeCycles(candidates, { ...comparison, nodes: [node] });
    const failing = verdicts.filter((one) => one.differences.some(({ path }) => path === differences[0]?.path));
    return candidates.filter((candidate) => failing.some((one) => one.lifeCycle === candidate));
  });
}

t.test(
  "pods have the same life cycles under Flotilla's kubelet as under the real one",
  { skip: controlPlaneMissing() || missingTools('cc', 'containerd') || skipWithout('upstream') },
  async (t) => {
    const testbed = await startTestbed(t);
    const oracle = openOracle(testbed, process.env['ORACLE_CACHE'] ?? testbed.directory);
    const patterns = readPatterns('Accepted differences in pod life cycles');
    const isAccepted: Comparison['isAccepted'] = (one) => patterns.some((pattern) => pattern.matches(one));
    const comparison: Comparison = { testbed, oracle, nodes: ['sandbox', 'containerd'], isAccepted };
    const tally = createTally(patterns);

    async function compare(t: Test, named: Readonly<Record<string, LifeCycle>>, origin?: Origin): Promise<void> {
      const failed: Verdict[] = [];
      for (const verdict of await compareLifeCycles(Object.values(named), comparison)) {
        const { lifeCycle, node, isRace } = verdict;
        const name = Object.keys(named).find((key) => named[key] === lifeCycle) ?? '';
        const differences = verdict.differences.filter((one) => !tally.accept(one, origin ?? { case: name, step: 0 }));
        const report = {
          lifeCycle: JSON.stringify(lifeCycle),
          on: differences[0]?.on,
          differences: differences.map((one) => one.difference),
        };
        if (!t.ok(differences.length === 0, `${name}, on ${node}`, report)) failed.push({ ...verdict, differences });
        else if (verdict.differences.length > 0) t.comment('with an accepted difference');
        else if (isRace) t.comment('the real kubelet differed between its runs');
      }
      for (const one of failed.slice(0, maxShrunk))
        t.comment(`${one.differences[0]?.path} differs in ${JSON.stringify(await shrinkDifference(one, comparison))}`);
    }

    await t.test('both kubelets agree on the fixed life cycles', (t) => compare(t, cases));
    await t.test('each accepted difference between the kubelets still exists', fullSizeOnly, async (t) => {
      await compare(t, witnesses, 'witness');
      // Some differences depend on a race in the real kubelet, so its other runs may have to show them.
      for (const run of ['second', 'third'] as const) {
        if (tally.describeUnwitnessed().length === 0) break;
        const again: Comparison = { ...comparison, oracle: (lifeCycles) => oracle(lifeCycles, run) };
        const verdicts = await compareLifeCycles(Object.values(witnesses), again);
        for (const one of verdicts.flatMap(({ differences }) => differences)) tally.accept(one, 'witness');
      }
      t.same(tally.describeUnwitnessed(), []);
    });
    await t.test('both kubelets agree on random life cycles', fullSizeOnly, async (t) => {
      const seeds = Array.from({ length: count }, (_, i) => seed + i);
      await compare(t, Object.fromEntries(seeds.map((one) => [`seed ${one}`, randomLifeCycle(one)])));
      t.same(tally.describeExcesses(count), [], 'no accepted difference exceeds its share');
    });
    t.comment(`CPU: ${await testbed.describeCpuUse()}`);
  },
);
