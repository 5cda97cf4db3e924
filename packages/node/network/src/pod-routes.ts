/**
 * Keeps this machine's part of the pod network in sync with the Node objects, and repairs what other programs change. The kernel's
 * announcements say when a pass is needed, so an idle machine only reads a few sysctls. See docs/decisions/repairing-the-network.md.
 */
import { existsSync } from 'node:fs';
import { type Node, type Pod, isTerminating, nodes } from '@flotilla/api';
import { type ApiClient, createInformer } from '@flotilla/api-client';
import { type Clock, type Logger, type TaskGroup, errorMessageOf, sleep, untilSharedMoment } from '@flotilla/base';
import { type CleanupHook, createTableKeeper, registerCleanupHook } from '@flotilla/linux';
import { hasLegacyIptables } from './machine/machine-firewall.ts';
import { probeNamespace } from './machine/kernel-network.ts';
import { followLinkChanges } from './machine/link-changes.ts';
import { type MachineNetworkSettings, createMachineNetwork } from './machine/machine-network.ts';
import { routesRemoval } from './machine/managed-network.ts';
import { placeOnly } from './peer-health.ts';

export interface PodRouteSettings extends MachineNetworkSettings {
  /** Removes the routes when this process exits. False if the pods outlive it. */
  readonly endWithKubelet: boolean;
  /** Called with the reason while a part of the network can't be set up or repaired, and with undefined afterwards. */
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
  /** Resolves once the rules for the pods' links are written, or have failed. Start no pod before that. */
  start(group: TaskGroup): Promise<void>;
  /**
   * Why the routes have not been set yet. Later failures go to `onRepairProblem`: one bad Node must not make all nodes
   * NotReady.
   */
  problem(): string | undefined;
  /** Call this after the task group has ended. */
  close(): Promise<void>;
}

/** Changes are collected for this long, so a burst of pods or a program that undoes our work costs one pass in each period. */
const checkMs = 2_000;
/** A pass also runs this often without an announcement. Changes inside the probe namespace have none. */
const resyncMs = 60_000;

export function createPodRoutes(options: PodRoutesOptions): PodRoutes {
  const { client, clock, logger } = options;
  const informer = createInformer(client, nodes, { transform: placeOnly, clock, logger });
  const problems = createProblemReport(options);
  let cleanup: CleanupHook | undefined;
  let nudge = new AbortController();
  /** The monotonic time at which the next pass is due. */
  let passDueMs = 0;

  const requestPass = (): void => void (passDueMs = 0);
  const requestPassNow = (): void => {
    requestPass();
    nudge.abort();
  };
  const keeper = createTableKeeper({
    onProblem: problems.setTablesProblem,
    // The rules in iptables live in a table of nftables too.
    onOtherTableChange: requestPass,
    clock,
    logger,
  });
  const network = createMachineNetwork({
    ...options,
    keeper,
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
    signal.addEventListener('abort', () => nudge.abort());
    while (!signal.aborted) {
      await sleep(clock, untilSharedMoment(clock, checkMs), nudge.signal);
      if (signal.aborted) return;
      nudge = new AbortController();
      await check();
    }
  };
  /** While `ip monitor` does not run, each check is a whole pass. */
  const followKernel = async (signal: AbortSignal): Promise<void> => {
    while (!signal.aborted) {
      await followLinkChanges(requestPass, signal).catch((error: unknown) => {
        logger.warn('failed to watch the links and routes', { reason: errorMessageOf(error) });
      });
      requestPass();
      await sleep(clock, checkMs, signal);
      requestPass();
    }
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

/** Decides which failures keep the node from becoming Ready, and which are reported as problems of repairs. */
function createProblemReport(options: PodRoutesOptions) {
  const { logger } = options;
  // The network of an earlier kubelet still works. A node that became NotReady at each restart would lose its endpoints.
  const isAdopted = options.isManaged && existsSync(`/run/netns/${probeNamespace}`);
  let problem = isAdopted
    ? undefined
    : 'the other nodes are not known yet; if that lasts, check that the group system:nodes may list and watch nodes';
  let tablesProblem: string | undefined;
  let lastFailure: string | undefined;
  /** A single failure is normal when a pod's link is deleted during a pass. */
  let repeatedFailure: string | undefined;
  const reportRepairs = (): void => options.onRepairProblem?.(tablesProblem ?? repeatedFailure);
  return {
    describeNotReady: () => problem && `pod network not ready: ${problem}`,
    /** Has no effect once the network has been ready. */
    setNotReady(found: string | undefined): void {
      if (problem === undefined || problem === found) return;
      problem = found;
      options.changed();
    },
    setTablesProblem(found: string | undefined): void {
      tablesProblem = found;
      reportRepairs();
    },
    /** @param failure undefined if the check has succeeded */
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

function placeOf({ spec, status }: Node): string {
  return JSON.stringify([spec.podCIDRs, status?.addresses]);
}
