/**
 * Wraps the component manager so that an add-on's components run only while the add-on is enabled. No add-on runs until
 * the cluster's add-on settings have been read.
 */
import type { AddonSwitch } from '@flotilla/api';
import {
  type ComponentManager,
  type ComponentManagerOptions,
  createComponentManager,
} from '../manager/component-manager.ts';
import type { ComponentPlan } from '../plan/planning.ts';
import type { Instance } from './launch.ts';

/**
 * Creates a component manager that runs an add-on's components only while the add-on is enabled. The manager's `ready`
 * never waits for add-ons or on-demand daemons, because their start may depend on objects that users have stored.
 */
export function createPlanManager(
  options: ComponentManagerOptions<ComponentPlan, Instance>,
): ComponentManager<ComponentPlan, Instance> {
  let plans: readonly ComponentPlan[] = [];
  let isEnabled: ((addon: AddonSwitch) => boolean) | undefined;
  const reconcile = (): void => manager.apply(plans.filter(({ addon }) => !addon || isEnabled?.(addon)));
  const manager = createComponentManager<ComponentPlan, Instance>({
    ...options,
    onReady(plan, instance) {
      options.onReady(plan, instance);
      instance.followAddons?.((current) => {
        isEnabled = current;
        reconcile();
      });
    },
  });
  return {
    apply(next) {
      plans = next;
      reconcile();
    },
    ready: (kinds) =>
      manager.ready(
        plans.flatMap(({ kind, addon, runsOnDemand }) =>
          addon || runsOnDemand || kinds?.includes(kind) === false ? [] : kind,
        ),
      ),
    get components() {
      return manager.components;
    },
    close: () => manager.close(),
  };
}
