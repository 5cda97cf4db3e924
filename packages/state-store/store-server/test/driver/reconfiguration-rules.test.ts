/** Tests which membership changes a member rejects because they would endanger the quorum, following etcd 3.7. */
import { once } from 'node:events';
import t from 'tap';
import { createManualClock } from '@flotilla/base';
import { ReconfigurationRules, type ReconfigurationRulesOptions } from '@flotilla/store-server';

interface Voters {
  readonly voters: number;
  /** Number of voters that are unreachable. */
  readonly down?: number;
  /** Number of voters that were added but never started. */
  readonly unstarted?: number;
  readonly learners?: number;
}

const self = 1n;

/**
 * Creates member 1's `ReconfigurationRules` for a cluster with the given numbers of voters and learners. The
 * unreachable and unstarted voters are those with the highest ids.
 */
function rulesOf(
  { voters, down = 0, unstarted = 0, learners = 0 }: Voters,
  { checksLearnerAdds = true, clock = createManualClock(), silent = 0n } = {},
): ReconfigurationRules {
  const ids = Array.from({ length: voters + learners }, (_, i) => BigInt(i + 1));
  const members = new Map(
    ids.map((id) => [id, { name: id > voters - unstarted ? '' : `m${id}`, isLearner: id > voters }]),
  );
  const options = {
    settings: { strictReconfigCheck: true, checksLearnerAdds, membership: { self: { id: self } } },
    machine: { store: { membership: { members } } },
    peerList: { aliveSinceMs: (id: bigint) => (id > voters - down ? undefined : -60_000) },
    transport: {
      async ask(id: bigint, _: Uint8Array, signal: AbortSignal) {
        if (id === silent) await once(signal, 'abort');
        signal.throwIfAborted();
      },
    },
    clock,
  };
  return new ReconfigurationRules(options as unknown as ReconfigurationRulesOptions);
}

t.test('adding a member is allowed only if the reachable voters are a majority of the enlarged cluster', async (t) => {
  const allowed: readonly Voters[] = [
    { voters: 1 },
    { voters: 2 },
    { voters: 3 },
    { voters: 4, down: 1 },
    { voters: 5, down: 1 },
    { voters: 6, down: 2 },
    { voters: 4, down: 1, learners: 1 },
  ];
  const rejected: readonly Voters[] = [
    { voters: 2, down: 1 },
    { voters: 3, down: 1 },
    { voters: 4, down: 2 },
    { voters: 5, down: 2 },
  ];
  for (const isLearner of [false, true]) {
    for (const cluster of allowed) t.equal(await rulesOf(cluster).rejectedAdd({ isLearner }), undefined, told(cluster));
    for (const cluster of rejected)
      t.equal(await rulesOf(cluster).rejectedAdd({ isLearner }), 'unhealthy', told(cluster));
  }
});

t.test('adding a voter is allowed only if the started voters are a majority of the enlarged cluster', async (t) => {
  const [two, three] = [
    { voters: 2, unstarted: 1 },
    { voters: 4, unstarted: 1 },
  ];
  t.equal(await rulesOf(two).rejectedAdd({ isLearner: false }), 'notEnoughStartedMembers');
  t.equal(await rulesOf(two).rejectedAdd({ isLearner: true }), undefined, 'a learner does not count');
  t.equal(await rulesOf(three).rejectedAdd({ isLearner: false }), undefined);
});

t.test(
  'removing a voter is refused if the remaining voters would lack a quorum because too many of them are unreachable or have never started',
  async (t) => {
    t.equal(await rulesOf({ voters: 3 }).rejectedRemoval(2n), undefined);
    t.equal(await rulesOf({ voters: 3, down: 1 }).rejectedRemoval(2n), 'unhealthy');
    t.equal(await rulesOf({ voters: 3, down: 1 }).rejectedRemoval(3n), undefined);
    t.equal(await rulesOf({ voters: 5, down: 1 }).rejectedRemoval(2n), undefined);
    t.equal(await rulesOf({ voters: 2, unstarted: 1 }).rejectedRemoval(self), 'notEnoughStartedMembers');
  },
);

t.test('--check-learner-adds=false lets a learner join beside a dead voter, and keeps the other checks', async (t) => {
  const rules = rulesOf({ voters: 3, down: 1 }, { checksLearnerAdds: false });
  t.equal(await rules.rejectedAdd({ isLearner: true }), undefined);
  t.equal(await rules.rejectedAdd({ isLearner: false }), 'unhealthy');
  t.equal(await rules.rejectedRemoval(2n), 'unhealthy');
});

function told(cluster: Voters): string {
  return JSON.stringify(cluster);
}

t.test('a voter that is still connected but does not answer counts as unreachable', async (t) => {
  const remove = async (voters: number, id: bigint) => {
    const clock = createManualClock();
    const verdict = rulesOf({ voters }, { clock, silent: 3n }).rejectedRemoval(id);
    await clock.advance(2000);
    return verdict;
  };
  t.strictSame(
    [await remove(3, 2n), await remove(3, self), await remove(3, 3n), await remove(5, 2n)],
    ['unhealthy', 'unhealthy', undefined, undefined],
  );
  const clock = createManualClock();
  const addition = rulesOf({ voters: 3 }, { clock, silent: 3n }).rejectedAdd({ isLearner: false });
  await clock.advance(2000);
  t.equal(await addition, 'unhealthy');
});
