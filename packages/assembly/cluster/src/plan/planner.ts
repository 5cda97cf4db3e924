/**
 * Derives the plans of the components that run on given machines from a cluster spec and a catalog. It is a pure
 * function, and is the same for every type of cluster.
 */
import type { Outputs } from '../manager/component.ts';
import type { ClusterSpec } from '../spec.ts';
import { type StateDirectory, stateDirectoryAt } from '../state/state-directory.ts';
import type { Catalog } from './catalog.ts';
import type { ComponentPlan } from './planning.ts';

export interface PlanOptions {
  /** Names of the machines to plan for. Default: all machines, as in a local cluster. */
  readonly machines?: readonly string[] | undefined;
  /** The outputs of the components that are already ready. Default: none. */
  readonly outputs?: Outputs;
  /** How many times the certificates have been renewed since the cluster started. Default: 0. */
  readonly renewals?: number;
}

const groupStopGraceMs = 5_000;

/** Returns the plans of all components, in catalog order. Process groups come last. */
export function planComponents<Spec extends ClusterSpec>(
  spec: Spec,
  catalog: Catalog<NoInfer<Spec>>,
  { machines: names, outputs = {}, renewals = 0 }: PlanOptions = {},
): readonly ComponentPlan[] {
  const { entries } = catalog;
  const state = stateDirectoryAt(spec.stateDirectory);
  const identities = entries.flatMap((one) => one.identities?.(spec) ?? []);
  const certificates = entries.flatMap((one) => one.certificates?.(spec) ?? []);
  const machines = spec.machines.filter(({ name, absence }) => !absence && (names?.includes(name) ?? true));
  const { processes, logFiles } = spec.supervision;
  const plans = entries.flatMap(({ kind, isDaemon = false, group, restartsOnRenewal, runsOnDemand, addon, plan }) =>
    machines
      .flatMap((machine) => plan?.({ spec, state, outputs, machine, identities, certificates }) ?? [])
      .map(({ name = kind, ...planned }): ComponentPlan => {
        const sharesProcess = processes === 'one' || (processes === 'grouped' && group !== undefined);
        const hasProcess = isDaemon && (!sharesProcess || planned.enter !== undefined || runsOnDemand === true);
        return {
          waitsFor: [],
          uses: [],
          stopGraceMs: 0,
          argv: [],
          ...planned,
          name,
          kind,
          isDaemon,
          addon,
          ...(runsOnDemand && { runsOnDemand }),
          generation: restartsOnRenewal ? renewals : 0,
          placement: hasProcess ? 'process' : 'in-process',
          logFile: isDaemon && logFiles ? state.log(name) : undefined,
        };
      }),
  );
  return processes === 'grouped' ? groupPlans(plans, catalog, state) : plans;
}

/**
 * Replaces the plans of each group's components with the plan of a single daemon, which receives them as JSON in its
 * `plans` option.
 */
function groupPlans(
  plans: readonly ComponentPlan[],
  { entries, groups = {} }: Catalog<never>,
  state: StateDirectory,
): readonly ComponentPlan[] {
  const membersIn = (group: string | undefined): readonly ComponentPlan[] =>
    plans.filter(({ kind }) => entries.find((one) => one.kind === kind)?.group === group);
  const daemons = Object.entries(groups).flatMap(([group, dependencies]): ComponentPlan | [] => {
    const members = membersIn(group);
    if (members.length === 0) return [];
    return {
      name: group,
      kind: group,
      isDaemon: true,
      placement: 'process',
      argv: [],
      stopGraceMs: groupStopGraceMs,
      ...dependencies,
      options: { plans: JSON.stringify(members) },
      generation: 0,
      logFile: state.log(group),
    };
  });
  return [...membersIn(undefined), ...daemons];
}
