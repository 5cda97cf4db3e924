/**
 * The world in which histories happen: an API server in memory, two controller managers, simulated nodes and a scheduler that puts a pod where
 * it may be, all on a clock that the history moves.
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
import { type Load, clientUnderLoad, noLoad } from '../load.ts';
import { type Disturbances, disturbedTransport } from './disturbed-transport.ts';
import { createQuietElections, endlessTtlSeconds } from './quiet-elections.ts';

export interface Environment {
  readonly server: MemoryServer;
  readonly client: ApiClient;
  readonly clock: ManualClock;
  readonly nodes: SimulatedNodes | undefined;
  /** The load of the pods, as the metrics API tells it. */
  readonly load: Load;
  /** The collections that managers have listed, in the order of their names. */
  collections(): readonly string[];
  /** The failures that have stopped a manager. */
  readonly crashes: readonly string[];
  /** Ends the lease of the leader. The leader learns that from a refused write, or from its next keep-alive. */
  deposeLeader(): void;
  /** Ends a manager and starts another. A manager that is killed gives nothing back: its lease has to run out. */
  restartManager(which: number, how: 'stop' | 'kill'): Promise<void>;
  /**
   * The next `count` writes that match are refused as conflicts, or happen and lose their answer. With `kill`, the manager that makes
   * the last of them is killed before the answer arrives. A count of 0 ends the disturbance.
   */
  disturb(how: keyof Disturbances, count: number): void;
  close(): Promise<void>;
}

export interface EnvironmentOptions {
  readonly seed: number;
  readonly controllers: readonly string[];
  readonly leaseDurationSeconds: number;
  /** How many nodes there are; none means that pods stay as they are made. */
  readonly nodes: number;
  readonly settings?: Partial<ControllerSettings>;
  /** Whether reconciles wait for a disk or for a signature. The clock stands still meanwhile. */
  readonly worksOutside?: boolean;
  /** Stands between each manager and the faults of its transport. */
  readonly through?: (transport: Transport) => Transport;
}

const election = 'kube-controller-manager';

interface Manager {
  readonly running: Promise<RunningControllers>;
  /** From now on nothing that the manager sends arrives. */
  cut(): void;
}

export async function createEnvironment(options: EnvironmentOptions): Promise<Environment> {
  const { seed, controllers, nodes: count, leaseDurationSeconds, worksOutside = false } = options;
  const { through = (transport) => transport } = options;
  const everStarted: RunningControllers[] = [];
  const isAtWork = (): boolean => everStarted.some((one) => one.health().some(({ working }) => working > 0));
  const clock = createManualClock(undefined, async () => {
    // The server and the controllers wait for promises only, and one turn runs all of those.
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

/** Binds each pod to a node that it may be on: in turn, or the one that it names. */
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
      // A lost answer: the pod is bound, or is seen again.
      clock.after(1000, () => bind(pod));
    });
  };
  const bindAll = (): void => waiting.list().forEach(bind);
  waiting.onChange({ added: bind });
  known.onChange({ added: bindAll, updated: bindAll });
  waiting.start(group);
  known.start(group);
}
