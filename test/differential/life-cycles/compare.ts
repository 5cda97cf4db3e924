/** Compares the life cycles of pods under Flotilla's kubelet with those under the real one. */
import type { Observation } from '../accepted.ts';
import type { LifeCycle } from './life-cycle.ts';
import type { NodeName, Testbed } from './nodes.ts';
import type { Oracle } from './oracle.ts';
import { type Play, type Trace, playAll } from './play.ts';
import { type Difference, type Snapshot, findDifferences, toView } from './view.ts';

export interface Verdict {
  readonly lifeCycle: LifeCycle;
  readonly node: NodeName;
  readonly differences: readonly (Difference & Observation)[];
  /** True if a difference did not count, because the two runs of the real kubelet disagree about it. */
  readonly isRace: boolean;
}

export interface Comparison {
  readonly testbed: Testbed;
  readonly oracle: Oracle;
  readonly nodes: readonly NodeName[];
  readonly isAccepted: (observation: Observation) => boolean;
}

/** Flotilla's kubelet gets one try. The real one runs a second time wherever that could change the verdict. */
export async function compareLifeCycles(
  lifeCycles: readonly LifeCycle[],
  { testbed, oracle, nodes, isAccepted }: Comparison,
): Promise<readonly Verdict[]> {
  const first = await oracle(lifeCycles, 'first');
  const runs: { lifeCycle: LifeCycle; node: NodeName; trace: Trace; differs: boolean }[] = [];
  const toPlay = (node: NodeName, [lifeCycle, real]: readonly [LifeCycle, Trace]): Play => ({
    lifeCycle,
    quietSeconds: 4,
    isExpected: (snapshot, step) => compareStep(lifeCycle, [real], { snapshot, step }).every(isAccepted),
    onEnd: (trace) =>
      void runs.push({ lifeCycle, node, trace, differs: !compareTraces(lifeCycle, [real], trace).every(isAccepted) }),
  });
  await Promise.all(
    nodes.map(async (name) =>
      playAll(
        testbed,
        await testbed.node(name),
        [...first].map((one) => toPlay(name, one)),
      ),
    ),
  );
  const second = await oracle([...new Set(runs.filter((one) => one.differs).map((one) => one.lifeCycle))], 'second');
  return runs.map(({ lifeCycle, node, trace, differs }) => {
    const real = [first.get(lifeCycle), second.get(lifeCycle)].filter((one) => one !== undefined);
    const differences = compareTraces(lifeCycle, real, trace);
    return { lifeCycle, node, differences, isRace: differs && differences.every(isAccepted) };
  });
}

/** If other containers run on the two nodes, the other fields and all later steps differ as a consequence. */
const isFork = ({ path }: Difference): boolean => /^observed\[\w+\]\.(state|events)$/.test(path);

function compareTraces(lifeCycle: LifeCycle, real: readonly Trace[], flotilla: Trace): Verdict['differences'] {
  const steps = flotilla.map((snapshot, step) => compareStep(lifeCycle, real, { snapshot, step }));
  return steps.slice(0, steps.findIndex((differences) => differences.some(isFork)) + 1 || undefined).flat();
}

function compareStep(
  lifeCycle: LifeCycle,
  real: readonly Trace[],
  { snapshot, step }: { snapshot: Snapshot; step: number },
): Verdict['differences'] {
  // A trace ends early if its pod has finished.
  const views = real.map((trace) => toView(trace[step] ?? trace.at(-1) ?? snapshot));
  const all = findDifferences(views, toView(snapshot));
  // The first fork in the container that the action names is the cause of the others.
  const on = describeStep(lifeCycle, step);
  const forks = all.filter(isFork);
  const cause = forks.find(({ path }) => on.includes(` ${path.split(/[[\]]/)[1]}`)) ?? forks[0];
  return (cause ? [cause] : all).map((one) => ({ ...one, kind: 'Pod', on }));
}

/** Returns a text such as `changeImage main0 absent, restartPolicy Never, startup http`. */
function describeStep({ restartPolicy, actors, actions }: LifeCycle, step: number): string {
  const { restartsKubelet, ...action } = actions[step - 1] ?? { type: 'create' };
  const actor = actors.find(({ name }) => 'container' in action && name === action.container);
  return [
    Object.values(action).join(' '),
    `restartPolicy ${actor?.restartPolicy ?? restartPolicy}`,
    actor?.startup && `startup ${actor.startup}`,
    restartsKubelet && 'kubelet down',
  ]
    .filter(Boolean)
    .join(', ');
}
