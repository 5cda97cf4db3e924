/**
 * A short chaos run against the store, and a rolling update under leader kills. `make chaos MINUTES=…` runs the store's
 * chaos rounds for longer.
 */
import { fullSizeOnly, seed, sized } from '@flotilla/base/test/support/test-run';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { runRolling } from './rolling.ts';
import { namespacesMissing, startNamespaceRound } from './namespaces.ts';
import { namespacesOfAll, namespacesUnder } from './namespaces-in-use.ts';
import { runRounds } from './rounds.ts';
import { failureLines, rollingLine, roundLine } from './table.ts';

t.test(
  'under random faults of store members, clients see one consistent history and lose no acknowledged write',
  async (t) => {
    let decided = 0;
    // With `minutes: 0`, exactly one round runs.
    for await (const round of runRounds({
      ...sized({ small: { minutes: 0, seconds: 6 }, full: { minutes: 5 } }),
      seed,
    })) {
      const { report } = round;
      t.comment(roundLine(round));
      t.strictSame(failureLines(round), []);
      t.ok(report.operations > 0 && report.events > 0);
      if (report.isDecided) decided++;
    }
    t.ok(decided > 0, 'an order was found');
  },
);

const missing = namespacesMissing();
const skip = missing ?? false;

t.test(
  "the store's history stays consistent when its members run in separate network namespaces over TLS and their links are cut",
  { skip },
  async (t) => {
    const round = startNamespaceRound({ seed, members: 3, seconds: sized({ small: 6, full: 20 }) });
    if (!(await round.begun).hasNetem)
      t.comment('this kernel has no netem, so links get less bandwidth instead of more latency');
    const told = { report: await round.done, inNamespaces: true };
    t.comment(roundLine(told));
    t.strictSame(failureLines(told), []);
    t.ok(told.report.operations > 0 && told.report.events > 0);
  },
);

t.test(
  'killing a chaos round that runs in network namespaces leaves no namespace behind',
  { skip: fullSizeOnly.skip || skip },
  async (t) => {
    const round = startNamespaceRound({ seed, members: 3, seconds: 20 });
    await round.begun;
    await until(() => namespacesUnder(round.pid).size, { equals: 4 });
    const namespaces = namespacesUnder(round.pid);
    round.kill();
    await t.rejects(round.done, /SIGKILL/);
    await until(() => ![...namespacesOfAll().values()].some((one) => namespaces.has(one)));
  },
);

t.test(
  'a Deployment finishes its rolling updates correctly while leaders are killed repeatedly',
  fullSizeOnly,
  async (t) => {
    const report = await runRolling(t, { seed, rollouts: sized({ small: 1, full: 6 }), killsEach: 2 });
    t.comment(rollingLine(report));
    t.strictSame(report.wrong, [], `SEED=${seed}`);
  },
);
