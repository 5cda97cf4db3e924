/**
 * The process layout of a host. Each Node process costs some 40 MB, so components share one wherever their failures need
 * not be separate. The member keeps its own, so that a busy API server can't delay its heartbeats.
 */
import type { StateDirectory } from '../state/state-directory.ts';
import type { ComponentPlan } from './planning.ts';

/** `control-plane`: API server, scheduler and controllers. `agent`: the components of the node. */
export type ProcessGroup = 'control-plane' | 'agent';

/** A group depends on components outside it as a whole. Its members' own dependencies order them inside it. */
const dependencies: Readonly<Record<ProcessGroup, Pick<ComponentPlan, 'waitsFor' | 'uses'>>> = {
  // A server whose member is refused, as after a restore elsewhere, must not serve through the other members.
  'control-plane': { waitsFor: ['kubeconfigs', 'brain'], uses: [] },
  agent: { waitsFor: ['kubeconfigs', 'loopback-balancer'], uses: ['control-plane'] },
};

const stopGraceMs = 5_000;

interface Grouping {
  readonly state: StateDirectory;
  readonly groupOf: (plan: ComponentPlan) => ProcessGroup | undefined;
}

/** Replaces the plans of each group by that of one daemon which runs them: `assembly/process-group.ts`. */
export function groupedPlans(plans: readonly ComponentPlan[], { state, groupOf }: Grouping): readonly ComponentPlan[] {
  const groups = (['control-plane', 'agent'] as const).flatMap((group): readonly ComponentPlan[] => {
    const members = plans.filter((plan) => groupOf(plan) === group);
    if (members.length === 0) return [];
    const daemon = { name: group, kind: group, isDaemon: true, placement: 'process', argv: [], stopGraceMs } as const;
    const options = { plans: JSON.stringify(members) };
    return [{ ...daemon, ...dependencies[group], options, generation: 0, logFile: state.log(group) }];
  });
  return [...plans.filter((plan) => groupOf(plan) === undefined), ...groups];
}
