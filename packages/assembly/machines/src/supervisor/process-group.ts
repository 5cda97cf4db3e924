/**
 * Defines a daemon that runs several planned components in one process. It is used for a machine's control plane and
 * for its agent.
 */
import { OperatingError, type OptionTable, markHandled, systemRandomness } from '@flotilla/base';
import { type ComponentPlan, type LaunchContext, type Shared, createPlanManager, launch } from '@flotilla/cluster';
import { type Daemon, daemonMain, tuneForKubelet } from '@flotilla/base/daemon';
import { machineCatalog } from '../plan/catalog.ts';

const table = {
  plans: { kind: 'string', default: '[]', help: 'The plans of the components, as JSON' },
} as const satisfies OptionTable;

/**
 * Returns the daemon for a process group. The daemon is ready when all daemons in the group are ready. It exits when
 * any component fails, so that the supervisor restarts it.
 */
export function processGroup(name: 'agent' | 'control-plane'): Daemon<typeof table> {
  return {
    flags: table,
    start(flags, { env, clock, logger, setDemand }) {
      // The plans are not validated, because the supervisor generated them.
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
          // Add-ons, and components that are not daemons, retry a failed start, because their start may depend on
          // objects that users have created, such as a webhook. Such a failure must not stop the daemons.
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

export const agentMain = daemonMain('agent', processGroup('agent'));
export const controlPlaneMain = daemonMain('control-plane', processGroup('control-plane'));
