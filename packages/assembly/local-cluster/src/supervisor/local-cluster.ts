/**
 * A cluster on this machine, as `flotilla up` runs it. It is ready when the members and the components have leaders,
 * every component serves, every node is Ready, and a first write was answered. It stays up as long as store and API server serve.
 */
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs';
import { setImmediate } from 'node:timers/promises';
import { type EndStep, createLogger, endAll, errorMessageOf, unlessAborted } from '@flotilla/base';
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
  replaceFile,
  runningRecord,
  stateDirectory,
} from '@flotilla/cluster';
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
import { localCatalog } from '../plan/catalog.ts';
import { localSpec } from '../plan/local-spec.ts';
import type { LocalSpec } from '../spec.ts';
import { kubeconfigContextName } from '../state/context-name.ts';
import { failWhenMoved } from '../state/moved-state.ts';
import { removeNodeCopy } from '../machine/installation.ts';
import { settleRuntime } from './choose-runtime.ts';
import { prepareStart } from './prepare.ts';
import { type Progress, type StatusFile, createStatusFile } from './status-file.ts';

export interface LocalClusterOptions
  extends Omit<AssemblyOptions, 'onEvent' | 'onProblem' | 'logger'>, Pick<ClusterSpec, 'grpcEngine'> {
  readonly config: ClusterConfig;
  /** The config's source, for messages. */
  readonly configFile: string;
  /** The directory that holds the state directories of all clusters. */
  readonly stateBase: string;
  /** Whether to forget what `flotilla node` has changed. Default: false. */
  readonly resetsNodes?: boolean;
  /** The number of simulated nodes, in addition to the config's. Default: 0. */
  readonly simulatedNodes?: number;
  /** Aborted to stop the cluster. */
  readonly signal: AbortSignal;
  /** Aborted to kill the pods instead of waiting for them when the cluster stops. */
  readonly killPods: AbortSignal;
  /** Tells the user how to abort `killPods`. */
  readonly killHint?: string | undefined;
  /** Present if a person waits for the start. */
  readonly waits?: WaitMonitor | undefined;
  readonly onProgress?: (progress: Progress) => void;
}

/** A local cluster whose API serves. */
export interface LocalCluster {
  /** Says what is missing if the cluster has not become ready in time. */
  readonly unready: string | undefined;
  readonly state: StateDirectory;
  readonly ranges: Ranges;
  readonly admin: AdminClients;
  readonly processes: () => readonly RunningProcess[];
  readonly control: Assembly['control'];
  /** Shows a problem in `up` and `status`, until the same source reports undefined. */
  readonly onProblem: (source: string, problem: string | undefined) => void;
}

/** The inputs of the spec that change while the cluster runs. */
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
  readonly startedAtMs: number;
  /** The config with all ports set, and without the nodes of `flotilla node add`. */
  readonly startConfig: ClusterConfig;
  readonly assembly: Assembly<LocalSpec>;
  readonly status: StatusFile;
  /** Aborted when the cluster begins to stop, for whatever reason. */
  readonly ended: AbortSignal;
  readonly layout: () => Layout;
  /** Reconciles the components with a changed layout. */
  readonly change: (change: Partial<Layout>) => void;
  /** Stops the components, and releases what the start has claimed. */
  readonly closeSteps: readonly EndStep[];
}

/**
 * Starts the cluster and runs `whileUp` with it. Stops it when that returns, the signal is aborted, a component fails,
 * or its state is moved. The pods stop first, each within its grace period, while all components still serve them.
 * @throws OperatingError whose message has one sentence per problem, for the user
 */
export async function withLocalCluster(
  options: LocalClusterOptions,
  whileUp: (cluster: LocalCluster) => Promise<void>,
): Promise<void> {
  const ending = new AbortController();
  const cluster = await launchCluster(options, ending.signal);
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

async function launchCluster(options: LocalClusterOptions, ended: AbortSignal): Promise<Launched> {
  const { configFile, onProgress, simulatedNodes, grpcEngine, resetsNodes = false } = options;
  const startedAtMs = options.clock.wallMs();
  const state = stateDirectory(options.config.name, options.stateBase);
  const nodeChanges = resetsNodes ? noNodeChanges : readNodeChanges(state);
  const config = await prepareStart({ ...options, config: withNodes(options.config, nodeChanges.added) }, state);
  // A cluster that was killed may have left one, of another version.
  removeNodeCopy(state);
  if (resetsNodes) writeNodeChanges(state, nodeChanges);
  const startConfig = { ...config, kubelets: config.kubelets.slice(0, options.config.kubelets.length) };
  const { ranges, notices, release } = await claimRanges(config, state, options.randomness);
  for (const problem of notices) onProgress?.({ type: 'problem', problem });

  const fixed = {
    stateDirectory: state.root,
    ranges,
    firstPeerPorts: readFirstPeerPorts(state),
    initialNodes: config.kubelets.length,
    contextName: kubeconfigContextName(state),
    firstName: existsSync(state.firstName) ? readFileSync(state.firstName, 'utf8') : undefined,
    simulatedNodes,
    grpcEngine,
  };
  let layout: Layout = { config, nodeChanges, runtime: { type: config.runtime === 'process' ? 'process' : 'sandbox' } };
  const currentSpec = (): LocalSpec => localSpec(layout.config, { ...fixed, ...layout });

  const first = { ...runningRecord({ spec: currentSpec(), state, outputs: {} }, configFile), honorsGracePeriods: true };
  const current = () => ({ config: startConfig, processes: assembly.processes });
  const status = createStatusFile({ file: state.running, first, current, onProgress, ended });
  replaceFile(state.etcdctl, etcdctlEnvironment(first.brainEndpoints, first.storeCredential));

  const fd = openSync(state.log('supervisor'), 'a', 0o600);
  const assembly: Assembly<LocalSpec> = assembleCluster(currentSpec(), localCatalog, {
    ...options,
    logger: createLogger({ component: 'supervisor', level: 'info', fd }),
    onEvent: (event, serves) => status.report({ type: 'process', event, serves }),
    onProblem: status.onProblem,
    onDemandChanged: status.save,
  });
  const change = (changed: Partial<Layout>): void => {
    layout = { ...layout, ...changed };
    assembly.apply(currentSpec());
  };
  const closeSteps = [
    () => assembly.close(),
    // A kubelet that was killed, or took too long to stop, has left its pods' Secrets there.
    () => (config.nodes.keepPods ? undefined : removeMemoryDirectoriesBelow(state.root)),
    release,
    () => removeNodeCopy(state),
    () => removeRunning(state.running),
    () => closeSync(fd),
  ];
  return {
    options,
    state,
    ranges,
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

/** Waits for the API, and runs `whileUp` once the cluster is ready or late. */
async function serve(cluster: Launched, whileUp: (cluster: LocalCluster) => Promise<void>): Promise<void> {
  const { options, state, ranges, assembly, status, startedAtMs } = cluster;
  const { clock, configFile } = options;
  const { onProblem } = status;
  if (options.config.processes === 'one') await preloadControlPlane();
  const useRuntime = (runtime: RuntimeSpec): void => cluster.change({ runtime });
  const summary = await settleRuntime(assembly, { config: cluster.layout().config, configFile, useRuntime });
  status.report({ type: 'runtime', summary });
  // Loaded late, while the processes start.
  const { untilReady, untilStarted } = await import('./readiness.ts');
  const signal = AbortSignal.any([options.signal, cluster.ended]);
  const waiting = { assembly, clock, signal, waits: options.waits, logs: state.log('*') };
  await untilStarted(['apiserver'], waiting);
  await untilStarted(['brain', 'admin', 'api-load-balancer'], waiting);
  // Only now: a directory of an older version may have been renamed, and must start again under its old name.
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

/** Applies what `flotilla node` records, one change at a time. @returns a function that ends this */
function followNodeChanges(cluster: Launched): () => void {
  const { options, state, startConfig, assembly, status } = cluster;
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
    const config = await drawPorts(withNodes(startConfig, nodeChanges.added), state.drawn, options.randomness);
    if (cluster.ended.aborted) return;
    cluster.change({ config, nodeChanges });
    showStoppedNodes();
    status.save();
  };
  let changing = Promise.resolve();
  const onSignal = (): void => {
    changing = changing.then(changeNodes, changeNodes);
    changing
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

/** Stops the pods of the kubelets in these directories, unless the config keeps them. */
async function stopPodsIn(directories: readonly string[], { options }: Launched): Promise<void> {
  if (options.config.nodes.keepPods) return;
  const shutdown = await openPodShutdown(directories, {
    clock: options.clock,
    kill: options.killPods,
    killHint: options.signal.aborted ? options.killHint : undefined,
    report: (text) => options.onProgress?.({ type: 'stopping', text }),
  });
  // The controllers would evict the pods of a node that is NotReady, and the next start would find them gone.
  shutdown.begin({ marksNotReady: false });
  await shutdown.follow();
}

/** Loads code while this thread would only wait for the certificates and the trial pod, so it lets those begin first. */
async function preloadControlPlane(): Promise<void> {
  await setImmediate();
  await Promise.all(
    ['brain', 'apiserver', 'scheduler', 'controllers'].map((kind) => loadComponent(localCatalog, kind)),
  );
}
