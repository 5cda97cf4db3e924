/**
 * The simulated cluster in which the randomized history tests run. It has an in-memory API server, two controller
 * managers, simulated nodes and a minimal scheduler, all on a manual clock that the test advances.
 */
import { setImmediate } from 'node:timers/promises';
import { type Node, type Pod, namedNodes, nodes, pods, tolerates } from '@flotilla/api';
import {
  type ApiClient,
  type MemoryServer,
  type Transport,
  bindPod,
  createInformer,
  createMemoryServer,
  isConflict,
  isNotFound,
} from '@flotilla/api-client';
import { type ManualClock, createManualClock, createTaskGroup, errorMessageOf, seededRandomness } from '@flotilla/base';
import { type ControllerSettings, type RunningControllers, startControllers } from '@flotilla/controllers';
import { type SimulatedNodes, startSimulatedNodes } from '@flotilla/simulated-nodes';
import { forecastPlacement } from '../forecast.ts';
import { type Load, clientUnderLoad, noLoad } from '../load.ts';
import { type Disturbances, disturbedTransport } from './disturbed-transport.ts';
import { createQuietElections, endlessTtlSeconds } from './quiet-elections.ts';

export interface Environment {
  readonly server: MemoryServer;
  readonly client: ApiClient;
  readonly clock: ManualClock;
  readonly nodes: SimulatedNodes | undefined;
  /** The pod load that the fake metrics API reports. */
  readonly load: Load;
  /** Returns the `group/resource` names of the collections that the controller managers have listed, sorted. */
  collections(): readonly string[];
  /** The messages of the errors that have crashed a controller manager. */
  readonly crashes: readonly string[];
  /** Revokes the leader's lease. The leader notices when one of its writes is rejected, or at its next keep-alive. */
  deposeLeader(): void;
  /**
   * Stops or kills a controller manager and starts a replacement. A killed manager does not release its lease, so the
   * lease has to expire.
   */
  restartManager(which: number, how: 'stop' | 'kill'): Promise<void>;
  /**
   * Injects a fault into the controller managers' next `count` eligible writes: they fail with a conflict, or are
   * applied and lose their response. With `kill`, the manager that makes the last of these writes is killed before the
   * response arrives. A count of 0 turns the fault off.
   */
  disturb(how: keyof Disturbances, count: number): void;
  close(): Promise<void>;
}

export interface EnvironmentOptions {
  readonly seed: number;
  readonly controllers: readonly string[];
  readonly leaseDurationSeconds: number;
  /** The number of simulated nodes. With 0, pods are never scheduled or started. */
  readonly nodes: number;
  readonly settings?: Partial<ControllerSettings>;
  /**
   * True if reconciles do real asynchronous work, such as disk I/O or signing. The manual clock then waits for running
   * reconciles to finish.
   */
  readonly worksOutside?: boolean;
  /** Wraps each controller manager's transport. Requests pass through the wrapper before faults are injected. */
  readonly through?: (transport: Transport) => Transport;
}

const election = 'kube-controller-manager';

interface Manager {
  readonly running: Promise<RunningControllers>;
  /** Disconnects the controller manager, so that none of its further requests reach the API server. */
  cut(): void;
}

export async function createEnvironment(options: EnvironmentOptions): Promise<Environment> {
  const { seed, controllers, nodes: count, leaseDurationSeconds, worksOutside = false } = options;
  const { through = (transport) => transport } = options;
  const everStarted: RunningControllers[] = [];
  // Returns true while the leader is running a reconcile, which the manual clock may have to wait for. A deposed leader
  // does not count. It holds back its writes until it knows whether it can lead again, and it can find that out only if
  // the clock advances.
  const isAtWork = (): boolean =>
    everStarted.some((one) => one.isLeader && one.health().some(({ working }) => working > 0));
  const clock = createManualClock(undefined, async () => {
    // The in-memory server and the controllers wait only for promises, so one iteration of the event loop lets them finish
    // their work.
    await setImmediate();
    if (worksOutside) while (isAtWork()) await setImmediate();
  });
  const randomness = seededRandomness(seed);
  const server = createMemoryServer({ clock, randomness, keepsManagers: false });
  const client = server.client();
  const group = createTaskGroup();
  const simulated =
    count > 0 ? startSimulatedNodes({ client, count, clock, randomness, leaseDurationSeconds }) : undefined;
  if (simulated) {
    startScheduler(client, clock, group);
    await clock.advance(100);
  }
  const load = noLoad();
  const elections = createQuietElections(server.elections, { clock, randomness });
  const disturbances = { conflict: 0, 'lost answer': 0, kill: 0 };
  const listed = new Set<string>();
  const crashes: string[] = [];
  let started = 0;
  const start = (place: number): Manager => {
    const kill = (): void => group.run('a kill', () => restartManager(place, 'kill'));
    const transport = through(disturbedTransport(server, { elections, disturbances, kill, listed }));
    const running = startControllers({
      forecastPlacement,
      ...options.settings,
      client: clientUnderLoad(server, load, { clock, transport }),
      identity: `manager-${started++}`,
      controllers,
      clock,
      randomness,
      leaderElection: { ttlSeconds: endlessTtlSeconds, name: election },
    });
    running
      .then((manager) => {
        everStarted.push(manager);
        return manager.stopped;
      })
      .catch((error: unknown) => crashes.push(errorMessageOf(error)));
    return { running, cut: () => transport.close() };
  };
  const managers = [start(0), start(1)];
  const restartManager: Environment['restartManager'] = async (which, how) => {
    const place = which % managers.length;
    const old = managers[place];
    if (how === 'kill') old?.cut();
    managers[place] = start(place);
    await (await old?.running)?.close();
  };
  return {
    server,
    client,
    clock,
    nodes: simulated,
    load,
    collections: () => [...listed].sort(),
    crashes,
    deposeLeader: () => elections.deposeLeader(election),
    restartManager,
    disturb(how, times) {
      disturbances[how] = times;
    },
    async close() {
      await Promise.all(managers.map(async ({ running }) => (await running).close()));
      await simulated?.close();
      await group.close();
    },
  };
}

/**
 * Starts a minimal scheduler. It binds pods round-robin to the nodes whose taints they tolerate, and respects a pod's
 * requirement for a named node.
 */
function startScheduler(client: ApiClient, clock: ManualClock, group: ReturnType<typeof createTaskGroup>): void {
  const waiting = createInformer(client, pods, { clock, fieldSelector: 'spec.nodeName=' });
  const known = createInformer(client, nodes, { clock });
  let turn = 0;
  const accepts = (pod: Pod, { spec, metadata }: Node): boolean => {
    const named = namedNodes(pod.spec);
    if (named && !named.has(metadata.name)) return false;
    return (spec.taints ?? []).every((taint) => tolerates(pod.spec.tolerations ?? [], taint));
  };
  const bind = (pod: Pod): void => {
    const fitting = known.list().filter((node) => accepts(pod, node));
    const node = fitting[turn++ % Math.max(1, fitting.length)];
    if (!node || pod.metadata.deletionTimestamp !== undefined) return;
    bindPod(client, { pod, node: node.metadata.name }).catch((error: unknown) => {
      if (isConflict(error) || isNotFound(error)) return;
      // The response was lost, so retry. If the pod is already bound, the retry fails with a conflict, which is
      // ignored.
      clock.after(1000, () => bind(pod));
    });
  };
  const bindAll = (): void => waiting.list().forEach(bind);
  waiting.onChange({ added: bind });
  known.onChange({ added: bindAll, updated: bindAll });
  waiting.start(group);
  known.start(group);
}
