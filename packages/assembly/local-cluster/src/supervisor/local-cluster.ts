/**
 * Runs a cluster on this machine for `flotilla up`. The cluster is ready when the store, the scheduler and the
 * controller manager have leaders, every component is serving, every node is Ready, and a first write has been
 * answered. The cluster keeps running as long as the store and the API server are serving.
 */
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs';
import {
  type EndStep,
  createLogger,
  endAfter,
  endAll,
  errorMessageOf,
  unlessAborted,
  createLock,
  yieldToEventLoop,
} from '@flotilla/base';
import {
  type AdminClients,
  type Assembly,
  type AssemblyOptions,
  type ClusterSpec,
  type RunningProcess,
  type RuntimeSpec,
  type StateDirectory,
  type WaitMonitor,
  assembleCluster,
  etcdctlEnvironment,
  loadComponent,
  nodeDirectories,
  openPodShutdown,
  requireProvided,
  removeRunning,
  runningRecord,
  stateDirectory,
  migrateState,
} from '@flotilla/cluster';
import { replaceFile } from '@flotilla/base/atomic-file';
import { removeMemoryDirectoriesBelow } from '@flotilla/linux';
import type { ClusterConfig } from '../config/cluster-config.ts';
import {
  type NodeChanges,
  noNodeChanges,
  nodeChangesSignal,
  readNodeChanges,
  writeNodeChanges,
} from '../config/node-changes.ts';
import { drawPorts, readFirstPeerPorts } from '../config/ports.ts';
import { type Ranges, claimRanges } from '../config/ranges.ts';
import { withNodes } from '../config/resize.ts';
import { type SocketLocks, createSocketLocks } from '../config/socket-locks.ts';
import { localCatalog } from '../plan/catalog.ts';
import { localSpec } from '../plan/local-spec.ts';
import type { LocalSpec } from '../spec.ts';
import { kubeconfigContextName } from '../state/context-name.ts';
import { failWhenMoved } from '../state/moved-state.ts';
import { describeLostMembers } from '../state/store-members.ts';
import { removeNodeCopy } from '../machine/installation.ts';
import { settleRuntime } from './choose-runtime.ts';
import { prepareStart } from './prepare.ts';
import { type Progress, type StatusFile, createStatusFile } from './status-file.ts';

export interface LocalClusterOptions
  extends Omit<AssemblyOptions, 'onEvent' | 'onProblem' | 'logger'>, Pick<ClusterSpec, 'grpcEngine'> {
  readonly config: ClusterConfig;
  /** The origin of the config, such as a file path. Used in messages. */
  readonly configFile: string;
  /** The directory that holds the state directories of all clusters. */
  readonly stateBase: string;
  /** If true, discards the changes made with `flotilla node` (added, stopped and removed nodes). Default: false. */
  readonly resetsNodes?: boolean;
  /** The number of simulated nodes to run in addition to the nodes in the config. Default: 0. */
  readonly simulatedNodes?: number;
  /** Aborting this signal stops the cluster. */
  readonly signal: AbortSignal;
  /** Aborting this signal kills the pods during shutdown, instead of waiting for them to terminate gracefully. */
  readonly killPods: AbortSignal;
  /**
   * A hint, shown during shutdown, that explains how the user can kill the pods immediately (which aborts `killPods`).
   */
  readonly killHint?: string | undefined;
  /** Monitors the waits during startup. Set only if a user is interactively waiting for the cluster to start. */
  readonly waits?: WaitMonitor | undefined;
  readonly onProgress?: (progress: Progress) => void;
}

/** A running local cluster whose API server is serving requests. */
export interface LocalCluster {
  /** Describes what is still missing if the cluster did not become ready in time. Undefined if the cluster is ready. */
  readonly unready: string | undefined;
  readonly state: StateDirectory;
  readonly ranges: Ranges;
  readonly admin: AdminClients;
  readonly processes: () => readonly RunningProcess[];
  readonly control: Assembly['control'];
  /** Reports a problem, which `up` and `status` show until the same source reports undefined. */
  readonly onProblem: (source: string, problem: string | undefined) => void;
}

/** The inputs to the cluster spec that can change while the cluster is running. */
interface Layout {
  readonly config: ClusterConfig;
  readonly nodeChanges: NodeChanges;
  readonly runtime: RuntimeSpec;
}

/** A cluster whose components have been launched. */
interface Launched {
  readonly options: LocalClusterOptions;
  readonly state: StateDirectory;
  readonly ranges: Ranges;
  readonly portLocks: SocketLocks;
  readonly startedAtMs: number;
  /** The config with all ports assigned. It excludes the nodes that were added with `flotilla node add`. */
  readonly startConfig: ClusterConfig;
  readonly assembly: Assembly<LocalSpec>;
  readonly status: StatusFile;
  /** Aborted when the cluster begins to stop, for whatever reason. */
  readonly ended: AbortSignal;
  readonly layout: () => Layout;
  /**
   * Changes inputs of the cluster spec, such as the runtime or the nodes, and reconciles the running components with
   * the new spec.
   */
  readonly change: (change: Partial<Layout>) => void;
  /** The shutdown steps, which stop the components and release the resources acquired during startup. */
  readonly closeSteps: readonly EndStep[];
}

/**
 * Starts a local cluster and calls `whileUp` with it. Stops the cluster when `whileUp` returns, the signal is aborted,
 * a component fails, or the state directory is moved. The pods are stopped first, each within its grace period, while
 * all components are still running.
 * @throws OperatingError if the cluster fails. The message is meant for the user, and has one sentence per problem.
 */
export async function withLocalCluster(
  options: LocalClusterOptions,
  whileUp: (cluster: LocalCluster) => Promise<void>,
): Promise<void> {
  const ending = new AbortController();
  const portLocks = createSocketLocks();
  const cluster = await launchCluster(options, portLocks, ending.signal).catch((error: unknown) =>
    endAfter(error, [portLocks.releaseAll]),
  );
  const { state, assembly } = cluster;
  const stopFollowing = followNodeChanges(cluster);
  try {
    const moved = (): Promise<void> => failWhenMoved(state, options.clock, ending.signal);
    await unlessAborted(Promise.race([serve(cluster, whileUp), assembly.failed, moved()]), options.signal);
  } finally {
    ending.abort();
    cluster.status.markStopping();
    await endAll([() => stopPodsIn(nodeDirectories(state), cluster), ...cluster.closeSteps]);
    stopFollowing();
  }
}

async function launchCluster(
  options: LocalClusterOptions,
  portLocks: SocketLocks,
  ended: AbortSignal,
): Promise<Launched> {
  const { configFile, onProgress, simulatedNodes, grpcEngine, resetsNodes = false } = options;
  const startedAtMs = options.clock.wallMs();
  const state = stateDirectory(options.config.name, options.stateBase);
  if (!existsSync(state.machine))
    await migrateState(
      state,
      options.config.store.members.map(({ name }) => name),
    );
  const nodeChanges = resetsNodes ? noNodeChanges : readNodeChanges(state);
  const requested = withNodes(options.config, nodeChanges.added);
  const config = await prepareStart({ ...options, portLocks, config: requested }, state);
  // A cluster that was killed may have left behind its copy of the Node.js executable, possibly of a different version.
  await removeNodeCopy(state);
  if (resetsNodes) writeNodeChanges(state, nodeChanges);
  const startConfig = { ...config, kubelets: config.kubelets.slice(0, options.config.kubelets.length) };
  const { ranges, notices, release } = await claimRanges(config, state, options.randomness);
  for (const problem of notices) onProgress?.({ type: 'problem', problem });

  const fixed = {
    stateDirectory: state.root,
    ranges,
    firstPeerPorts: readFirstPeerPorts(state),
    initialNodes: config.kubelets.length,
    nodesWithChosenPort: requested.kubelets.filter(({ port }) => port !== 0).map(({ name }) => name),
    contextName: kubeconfigContextName(state),
    firstName: existsSync(state.firstName) ? readFileSync(state.firstName, 'utf8') : undefined,
    simulatedNodes,
    grpcEngine,
  };
  let layout: Layout = { config, nodeChanges, runtime: { type: config.runtime === 'process' ? 'process' : 'sandbox' } };
  const currentSpec = (): LocalSpec => localSpec(layout.config, { ...fixed, ...layout });

  const first = runningRecord({ spec: currentSpec(), state, outputs: {} }, configFile);
  const current = () => ({ config: startConfig, processes: assembly.processes });
  const status = createStatusFile({ file: state.running, first, current, onProgress, ended });
  replaceFile(state.etcdctl, etcdctlEnvironment(first.storeEndpoints, first.storeCredential));

  const fd = openSync(state.log('supervisor'), 'a', 0o600);
  const assembly: Assembly<LocalSpec> = assembleCluster(currentSpec(), localCatalog, {
    ...options,
    logger: createLogger({ component: 'supervisor', level: 'info', fd }),
    onEvent(event, serves) {
      status.report({ type: 'process', event, serves });
      status.onProblem('lost members', describeLostMembers(state));
    },
    onProblem: status.onProblem,
    onDemandChanged: status.save,
  });
  const change = (changed: Partial<Layout>): void => {
    layout = { ...layout, ...changed };
    assembly.apply(currentSpec());
  };
  const closeSteps = [
    () => assembly.close(),
    // A kubelet that was killed, or took too long to stop, leaves its pods' Secrets in the memory-backed directories.
    () => (config.nodes.keepPods ? undefined : removeMemoryDirectoriesBelow(state.root)),
    release,
    portLocks.releaseAll,
    () => removeNodeCopy(state),
    () => removeRunning(state.running),
    () => closeSync(fd),
  ];
  return {
    options,
    state,
    ranges,
    portLocks,
    startedAtMs,
    startConfig,
    assembly,
    status,
    ended,
    layout: () => layout,
    change,
    closeSteps,
  };
}

/** Waits for the API server, then calls `whileUp` as soon as the cluster is ready or its startup has stalled. */
async function serve(cluster: Launched, whileUp: (cluster: LocalCluster) => Promise<void>): Promise<void> {
  const { options, state, ranges, assembly, status, startedAtMs } = cluster;
  const { clock, configFile } = options;
  const { onProblem } = status;
  if (options.config.processes === 'one') await preloadControlPlane();
  const useRuntime = (runtime: RuntimeSpec): void => cluster.change({ runtime });
  // Every version writes this file once the sandbox works, and nothing removes it.
  const hadSandbox = existsSync(state.egress);
  const summary = await settleRuntime(assembly, {
    config: cluster.layout().config,
    configFile,
    hadSandbox,
    useRuntime,
  });
  status.report({ type: 'runtime', summary });
  // This module is imported lazily so that it loads while the component processes are starting.
  const { untilReady, untilStarted } = await import('./readiness.ts');
  const signal = AbortSignal.any([options.signal, cluster.ended]);
  const waiting = { assembly, clock, signal, waits: options.waits, logs: state.log('*') };
  await untilStarted(['apiserver'], waiting);
  await untilStarted(['store', 'admin', 'api-load-balancer'], waiting);
  if (!existsSync(state.firstName)) replaceFile(state.firstName, options.config.name, { flush: true });

  const admin = requireProvided(assembly.shared.admin, "the administrator's client");
  let onLate: (problem: string) => void;
  const late = new Promise<string>((resolve) => {
    onLate = (problem) => {
      onProblem('start', problem);
      resolve(problem);
    };
  });
  const becomeReady = async (): Promise<undefined> => {
    const { config, nodeChanges } = cluster.layout();
    const absent = [...nodeChanges.stopped, ...nodeChanges.removed];
    const kubelets = config.kubelets.filter(({ name }) => !absent.includes(name));
    await untilReady({ ...waiting, admin, config: { ...config, kubelets }, startedAtMs, onLate });
    signal.throwIfAborted();
    onProblem('start', undefined);
    status.report({ type: 'ready' });
  };
  const ready = becomeReady();
  const unready = await Promise.race([ready, late]);
  const processes = (): readonly RunningProcess[] => assembly.processes;
  const shown = whileUp({ state, ranges, admin, unready, onProblem, processes, control: assembly.control });
  await Promise.race([shown, ready.then(() => shown)]);
}

/**
 * Applies changes to the cluster's nodes, one at a time. `flotilla node` records each change and then signals this
 * process.
 * @returns a function that stops listening for changes
 */
function followNodeChanges(cluster: Launched): () => void {
  const { options, state, startConfig, assembly, status, portLocks } = cluster;
  const showStoppedNodes = (): void => {
    const {
      config,
      nodeChanges: { stopped, removed },
    } = cluster.layout();
    const names = config.kubelets
      .map(({ name }) => name)
      .filter((name) => stopped.includes(name) && !removed.includes(name));
    status.onProblem(
      'stopped nodes',
      names.length === 0 ? undefined : `stopped until \`node start\`: ${names.join(', ')}`,
    );
  };
  const changeNodes = async (): Promise<void> => {
    const nodeChanges = readNodeChanges(state);
    const absent = [...nodeChanges.stopped, ...nodeChanges.removed].map((name) => state.node(name));
    await stopPodsIn(absent, cluster);
    const config = await drawPorts(withNodes(startConfig, nodeChanges.added), state.drawn, { ...options, portLocks });
    if (cluster.ended.aborted) return;
    cluster.change({ config, nodeChanges });
    showStoppedNodes();
    status.save();
  };
  const lock = createLock();
  const onSignal = (): void => {
    lock(changeNodes)
      .then(() => assembly.ready())
      .then(
        () => status.onProblem('nodes', undefined),
        (error: unknown) => status.onProblem('nodes', errorMessageOf(error)),
      );
  };
  process.on(nodeChangesSignal, onSignal);
  showStoppedNodes();
  return () => void process.off(nodeChangesSignal, onSignal);
}

/** Stops the pods of the kubelets that use the given directories. Does nothing if `nodes.keepPods` is set. */
async function stopPodsIn(directories: readonly string[], { options }: Launched): Promise<void> {
  if (options.config.nodes.keepPods) return;
  const shutdown = await openPodShutdown(directories, {
    clock: options.clock,
    kill: options.killPods,
    killHint: options.signal.aborted ? options.killHint : undefined,
    report: (text) => options.onProgress?.({ type: 'stopping', text }),
  });
  // The nodes are not marked NotReady, because the controllers would evict their pods, which would then be missing at
  // the next start.
  shutdown.begin({ marksNotReady: false });
  await shutdown.follow();
}

/**
 * Loads the control plane's code while this thread would otherwise be idle, waiting for the certificates to be issued
 * and for a trial pod to test the sandbox runtime. It yields once so that those two tasks begin first.
 */
async function preloadControlPlane(): Promise<void> {
  await yieldToEventLoop();
  await Promise.all(
    ['store', 'apiserver', 'scheduler', 'controllers'].map((kind) => loadComponent(localCatalog, kind)),
  );
}
