/** A daemon that runs several planned components in its process: the control plane or the agent of a machine. */
import { OperatingError, type OptionTable, markHandled, systemRandomness } from '@flotilla/base';
import {
  type ComponentPlan,
  type Daemon,
  type LaunchContext,
  type Shared,
  createPlanManager,
  launch,
  tuneForKubelet,
} from '@flotilla/cluster';
import { machineCatalog } from '../plan/catalog.ts';

const table = {
  plans: { kind: 'string', default: '[]', help: 'The plans of the components, as JSON' },
} as const satisfies OptionTable;

/** It is ready when all its daemons are, and exits when any component fails, so that the supervisor restarts it. */
export function processGroup(name: string): Daemon<typeof table> {
  return {
    flags: table,
    start(flags, { env, clock, logger, setDemand }) {
      // The supervisor has written them.
      const plans = JSON.parse(flags.plans) as readonly ComponentPlan[];
      let shared: Shared = {};
      let onFailure: LaunchContext['onFailure'];
      const stopped = new Promise<never>((_, reject) => (onFailure = reject));
      markHandled(stopped);
      const context = {
        catalog: machineCatalog,
        env,
        clock,
        randomness: systemRandomness,
        logger: logger(),
        restart: false,
        setDemand,
      };
      const manager = createPlanManager({
        clock,
        launch(plan) {
          // The start of a job or an add-on may depend on what users have stored, such as a webhook. That must not stop the daemons.
          const retriesStart = !plan.isDaemon || plan.addon !== undefined;
          return launch(plan, { ...context, shared, retriesStart, onEvent: () => undefined, onFailure });
        },
        onReady: (_, instance) => (shared = { ...shared, ...instance.shared }),
      });
      manager.apply(plans);
      const ready = manager.ready(plans.filter(({ isDaemon }) => isDaemon).map(({ kind }) => kind));
      ready.catch((cause: unknown) => {
        onFailure(
          cause instanceof OperatingError ? cause : new OperatingError('COMPONENT_FAILED', String(cause), { cause }),
        );
      });
      return Promise.resolve({ ready, stopped, close: () => manager.close() });
    },
    ...(name === 'agent' && { tuneProcess: tuneForKubelet }),
  };
}
