/**
 * Runs a cluster's components: derives a plan from the cluster spec and passes it to the component manager. Every type
 * of cluster is started through this file.
 */
import { OperatingError, markHandled } from '@flotilla/base';
import type { Demand, ProcessControl, ProcessEvent } from '@flotilla/base/daemon';
import type { Outputs, Shared } from '../manager/component.ts';
import type { Catalog } from '../plan/catalog.ts';
import { planComponents } from '../plan/planner.ts';
import type { ClusterSpec } from '../spec.ts';
import type { RunningProcess } from '../state/running-file.ts';
import { type LaunchContext, launch } from './launch.ts';
import { createPlanManager } from './plan-manager.ts';

export interface AssemblyOptions extends Pick<LaunchContext, 'clock' | 'randomness' | 'env' | 'logger'> {
  /** Called when a daemon becomes ready or exits. `serves` is the `host:port` on which the daemon listens, if any. */
  readonly onEvent?: (event: ProcessEvent, serves: string | undefined) => void;
  /**
   * Called after an on-demand daemon, such as the ingress controller, has become needed or unneeded. An unneeded daemon
   * has already been removed from the assembly's `processes` by then.
   */
  readonly onDemandChanged?: () => void;
  /**
   * Called with a description of the problem when an in-process component is stuck, and with undefined when the problem
   * is resolved.
   */
  readonly onProblem?: (component: string, problem: string | undefined) => void;
}

export interface Assembly<Spec extends ClusterSpec = ClusterSpec> {
  /** Reconciles the running components with a changed spec. */
  apply(spec: Spec): void;
  /**
   * Resolves when all components of these kinds are ready. Default: all kinds. Add-ons are not waited for.
   * @throws the error of any component that failed
   */
  ready(kinds?: readonly string[]): Promise<void>;
  /** A promise that rejects when a component has failed and will not be restarted. */
  readonly failed: Promise<never>;
  /** The daemons that have been launched. */
  readonly processes: readonly RunningProcess[];
  /**
   * Returns the handle that controls the named daemon.
   * @throws OperatingError `NO_SUCH_PROCESS` if no daemon with this name runs in a separate process
   */
  readonly control: (name: string) => ProcessControl;
  /** Names of the components that have been launched but are not ready yet. */
  readonly starting: readonly string[];
  readonly shared: Shared;
  /** Stops all components in reverse order. Idempotent. */
  close(): Promise<void>;
}

/**
 * Begins to start all of the cluster's components that belong on this machine, and returns without waiting for them.
 * The state directory must exist.
 */
export function assembleCluster<Spec extends ClusterSpec>(
  firstSpec: Spec,
  catalog: Catalog<NoInfer<Spec>>,
  options: AssemblyOptions,
): Assembly<Spec> {
  let spec = firstSpec;
  let outputs: Outputs = {};
  let shared: Shared = {};
  let renewals = 0;
  let isClosing = false;
  let onFailure: LaunchContext['onFailure'];
  const failed = new Promise<never>((_, reject) => (onFailure = reject));
  markHandled(failed);

  /** The kinds of the daemons that run on demand and are needed now. */
  const demanded = new Set<string>();
  const reconcile = (): void => {
    const plans = planComponents(spec, catalog, { outputs, renewals });
    manager.apply(plans.filter(({ kind, runsOnDemand }) => !runsOnDemand || demanded.has(kind)));
  };
  const setDemand = ({ kind, isNeeded }: Demand): void => {
    if (isClosing || isNeeded === demanded.has(kind)) return;
    if (isNeeded) demanded.add(kind);
    else demanded.delete(kind);
    reconcile();
    options.onDemandChanged?.();
  };
  const acceptorOf: LaunchContext['acceptorOf'] = (name) =>
    manager.components.find(({ plan }) => plan.name === name)?.instance?.acceptor;
  const manager = createPlanManager({
    clock: options.clock,
    launch(plan) {
      const onEvent = (event: ProcessEvent): void => options.onEvent?.(event, plan.serves);
      const onProblem = (problem: string | undefined): void => options.onProblem?.(plan.name, problem);
      const { restart } = spec.supervision;
      const retriesStart =
        plan.addon !== undefined ||
        plan.runsOnDemand === true ||
        (plan.placement === 'process' && spec.supervision.retriesStart === true);
      return launch(plan, {
        ...options,
        catalog,
        shared,
        restart,
        retriesStart,
        onEvent,
        onProblem,
        onFailure,
        acceptorOf,
        setDemand,
      });
    },
    onReady(_, instance) {
      shared = { ...shared, ...instance.shared };
      outputs = { ...outputs, ...instance.outputs };
      if (instance.outputs) reconcile();
      void instance.renewed?.then(() => {
        renewals++;
        reconcile();
      });
    },
  });
  reconcile();

  return {
    apply(next) {
      spec = next;
      reconcile();
    },
    ready: (kinds) => Promise.race([manager.ready(kinds), failed]),
    failed,
    get processes() {
      return manager.components.flatMap(({ plan: { name, kind, isDaemon, runsOnDemand }, instance }) => {
        if (!isDaemon || !instance) return [];
        // Omit an on-demand daemon during its first start, so that it does not make the cluster look unhealthy.
        if (runsOnDemand && instance.state === 'starting' && instance.restarts === 0) return [];
        return { name, component: kind, pid: instance.pid, state: instance.state, restarts: instance.restarts };
      });
    },
    control(name) {
      const controlled = manager.components.filter(({ instance }) => instance?.control);
      const control = controlled.find(({ plan }) => plan.name === name)?.instance?.control;
      if (control) return control;
      const names = controlled.map(({ plan }) => plan.name).join(', ');
      throw new OperatingError('NO_SUCH_PROCESS', `the cluster has no process named ${name}; it has ${names}`);
    },
    get starting() {
      return manager.components.flatMap(({ plan, instance }) =>
        !instance || instance.state === 'ready' ? [] : plan.name,
      );
    },
    get shared() {
      return shared;
    },
    close() {
      isClosing = true;
      return manager.close();
    },
  };
}
