/**
 * Keeps this machine's part of the pod network in sync with the Node objects, and repairs changes made by other
 * programs. Kernel notifications trigger the reconciliation passes, so an idle machine only polls a few sysctls.
 */
import { existsSync } from 'node:fs';
import { type Node, type Pod, isTerminating, nodes, serverLabel, tunnelAnnotation } from '@flotilla/api';
import { type ApiClient, createInformer } from '@flotilla/api-client';
import {
  type Clock,
  type Logger,
  type NextRound,
  type TaskGroup,
  Wakeup,
  errorMessageOf,
  repeat,
  sleep,
  untilSharedMoment,
} from '@flotilla/base';
import { type CleanupHook, createTableKeeper, registerCleanupHook } from '@flotilla/linux';
import { hasLegacyIptables } from './machine/machine-firewall.ts';
import { probeNamespace } from './machine/kernel-network.ts';
import { followLinkChanges } from './machine/link-changes.ts';
import { type MachineNetworkSettings, createMachineNetwork } from './machine-network.ts';
import { routesRemoval } from './machine/managed-network.ts';
import { placeOnly } from './peer-health.ts';

export interface PodRouteSettings extends MachineNetworkSettings {
  /** Whether the routes are removed when this process exits. It is false if the pods outlive the kubelet. */
  readonly endWithKubelet: boolean;
  /**
   * Called with the reason while a part of the network cannot be set up or repaired, and with undefined once the
   * problem is resolved.
   */
  readonly onRepairProblem?: ((problem: string | undefined) => void) | undefined;
}

interface PodRoutesOptions extends PodRouteSettings {
  readonly client: ApiClient;
  /** The node's pods. */
  readonly pods: { list(): readonly Pod[] };
  /** Called when the result of `problem` changes. */
  changed(): void;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface PodRoutes {
  /**
   * Starts reconciling. Resolves once the first attempt to write the filter rules for the pods' links has finished,
   * even if it failed. No pod may be started before that.
   */
  start(group: TaskGroup): Promise<void>;
  /**
   * Returns why the routes have not been set up yet, which keeps the node NotReady, or undefined once they have been.
   * Later failures go to `onRepairProblem` instead, because one invalid Node must not make all nodes NotReady.
   */
  problem(): string | undefined;
  /**
   * Stops monitoring and repairing the nftables tables, and removes the routes if `endWithKubelet` is set. Call it
   * after the task group has ended.
   */
  close(): Promise<void>;
}

/**
 * The interval between checks. Changes are batched for this long, so a burst of new pods, or a program that keeps
 * undoing the configuration, causes at most one pass per interval.
 */
const checkMs = 2_000;
/**
 * A full pass runs at least this often even without a kernel notification, because changes inside the separate network
 * namespace `flotilla-probe` produce none.
 */
const resyncMs = 60_000;

export function createPodRoutes(options: PodRoutesOptions): PodRoutes {
  const { client, clock, logger } = options;
  const informer = createInformer(client, nodes, { transform: withTunnelEnd, clock, logger });
  const problems = createProblemReport(options);
  let cleanup: CleanupHook | undefined;
  const wakeup = new Wakeup();
  const firstWake = wakeup.arm();
  /** The monotonic time at which the next pass is due. */
  let passDueMs = 0;

  const requestPass = (): void => void (passDueMs = 0);
  const requestPassNow = (): void => {
    requestPass();
    wakeup.wake();
  };
  const keeper = createTableKeeper({
    onProblem: problems.setTablesProblem,
    // Also reconcile when an nftables table that the table keeper does not manage changes, because the kubelet's
    // iptables rules are stored in such a table.
    onOtherTableChange: requestPass,
    clock,
    logger,
  });
  const network = createMachineNetwork({
    ...options,
    keeper,
    tunnel: options.tunnel && { ...options.tunnel, client, clock, requestPass: requestPassNow },
    runningAddresses: () => runningAddresses(options.pods.list()),
  });

  const converge = async (): Promise<void> => {
    if (clock.monotonicMs() < passDueMs) {
      network.checkSysctls();
      if (options.isManaged && hasLegacyIptables()) await network.checkIptables();
      return;
    }
    passDueMs = clock.monotonicMs() + resyncMs;
    await (informer.hasSynced() ? network.connect(informer.list()) : network.guardLinks());
  };
  const check = async (): Promise<void> => {
    const setsRoutes = informer.hasSynced() && clock.monotonicMs() >= passDueMs;
    const failure = await converge().then(() => undefined, errorMessageOf);
    if (failure !== undefined) requestPass();
    problems.noteCheck(failure);
    if (setsRoutes) problems.setNotReady(network.isConnected() ? undefined : failure);
  };
  const keep = async (signal: AbortSignal): Promise<void> => {
    // Unlike the initial delay of `repeat`, this pause also ends for a wake that came before it.
    await sleep(clock, untilSharedMoment(clock, checkMs), signal, firstWake);
    const round = async (): Promise<NextRound> => {
      await check();
      return { delayMs: untilSharedMoment(clock, checkMs) };
    };
    await repeat(round, { clock, signal, periodMs: checkMs, wakeup });
  };
  /**
   * Requests a reconciliation pass on each kernel notification, and restarts `ip monitor` if it exits. While the
   * monitor is not running, every periodic check is a full pass.
   */
  const followKernel = async (signal: AbortSignal): Promise<void> => {
    let isRestart = false;
    const round = async (): Promise<void> => {
      if (isRestart) requestPass();
      isRestart = true;
      await followLinkChanges(requestPass, signal).catch((error: unknown) => {
        logger.warn('failed to watch the links and routes', { reason: errorMessageOf(error) });
      });
      requestPass();
    };
    await repeat(round, { clock, signal, periodMs: checkMs });
  };

  return {
    async start(group) {
      if (options.endWithKubelet) cleanup = registerCleanupHook(routesRemoval, []);
      group.run('changes of links and routes', followKernel);
      informer.onChange({
        added: requestPassNow,
        deleted: requestPassNow,
        updated(one, other) {
          if (placeOf(one) !== placeOf(other)) requestPassNow();
        },
      });
      informer.start(group);
      group.run('first list of nodes', (signal) => informer.waitForSync(signal).then(requestPassNow));
      network.start(group);
      await check();
      group.run('routes to pods', keep);
    },
    problem: problems.describeNotReady,
    async close() {
      await keeper.close();
      await cleanup?.execute();
    },
  };
}

/**
 * Tracks network failures, and decides which of them keep the node NotReady and which are only reported through
 * `onRepairProblem`.
 */
function createProblemReport(options: PodRoutesOptions) {
  const { logger } = options;
  // If an earlier kubelet set up the network, it still works, so start out as ready. A node that became NotReady at
  // each kubelet restart would lose its endpoints.
  const isAdopted = options.isManaged && existsSync(`/run/netns/${probeNamespace}`);
  let problem = isAdopted
    ? undefined
    : 'the other nodes are not known yet; if that lasts, check that the group system:nodes may list and watch nodes';
  let tablesProblem: string | undefined;
  let lastFailure: string | undefined;
  /**
   * The error message of the last network check, if the check before it failed too. A single failure is not reported,
   * because it is normal when a pod's interface is deleted during a check.
   */
  let repeatedFailure: string | undefined;
  const reportRepairs = (): void => options.onRepairProblem?.(tablesProblem ?? repeatedFailure);
  return {
    describeNotReady: () => problem && `pod network not ready: ${problem}`,
    /**
     * Updates the reason why the network is not ready; undefined marks it as ready. Has no effect once the network has
     * been ready.
     */
    setNotReady(found: string | undefined): void {
      if (problem === undefined || problem === found) return;
      problem = found;
      options.changed();
    },
    setTablesProblem(found: string | undefined): void {
      tablesProblem = found;
      reportRepairs();
    },
    /**
     * Records the result of a check.
     * @param failure the error message, or undefined if the check succeeded
     */
    noteCheck(failure: string | undefined): void {
      if (failure !== undefined && failure !== lastFailure)
        logger.warn('failed to set up the pod network', { reason: failure });
      repeatedFailure = lastFailure === undefined ? undefined : failure;
      lastFailure = failure;
      reportRepairs();
    },
  };
}

function runningAddresses(pods: readonly Pod[]): ReadonlySet<string> {
  const running = pods.filter((pod) => pod.status?.phase === 'Running' && !isTerminating(pod));
  return new Set(running.flatMap(({ status }) => status?.podIP ?? []));
}

/** Strips a Node down to what the routes and the tunnel depend on. */
function withTunnelEnd(node: Node): Node {
  const place = placeOnly(node);
  const only = (key: string, all: Readonly<Record<string, string>> = {}) =>
    all[key] === undefined ? {} : { [key]: all[key] };
  const { labels, annotations } = node.metadata;
  return {
    ...place,
    metadata: {
      ...place.metadata,
      labels: only(serverLabel, labels),
      annotations: only(tunnelAnnotation, annotations),
    },
  };
}

function placeOf({ metadata, spec, status }: Node): string {
  return JSON.stringify([spec.podCIDRs, status?.addresses, metadata.labels, metadata.annotations]);
}
