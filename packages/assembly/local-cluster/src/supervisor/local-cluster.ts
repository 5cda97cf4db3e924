/**
 * A cluster on this machine, as `flotilla up` runs it. It is ready when the members and the components have leaders,
 * every component serves, every node is Ready, and a first write was answered. It stays up as long as store and API server serve.
 */
import { closeSync, existsSync, openSync, readFileSync } from 'node:fs';
import { setImmediate } from 'node:timers/promises';
import { OperatingError, createLogger, endAll, messageOf, unlessAborted } from '@flotilla/base';
import { removeMemoryDirectoriesBelow } from '@flotilla/linux';
import { type AdminClients, SandboxUnavailableError, provided } from '../../../cluster/src/manager/component.ts';
import { type ClusterConfig, controlPlanePorts, kubeletPorts } from '../config/cluster-config.ts';
import { localSpec } from '../plan/local-spec.ts';
import { nodeChangesSignal, noNodeChanges, readNodeChanges, writeNodeChanges } from '../config/node-changes.ts';
import { checkPortsFree, drawPorts, readFirstPeerPorts, settlePorts } from '../config/ports.ts';
import { type Ranges, claimRanges, disownRanges } from '../config/ranges.ts';
import { withNodes } from '../config/resize.ts';
import type { ProcessEvent } from '../../../cluster/src/manager/supervised-process.ts';
import { nodeDirectories, openPodShutdown } from '../../../cluster/src/node-lifecycle/pod-shutdown.ts';
import { certificateFiles } from '../../../cluster/src/pki/cluster-certificates.ts';
import { loadComponent } from '../../../cluster/src/plan/catalog.ts';
import type { ClusterSpec, RuntimeSpec } from '../../../cluster/src/spec.ts';
import { disownPods, failWhenMoved, isCopy, markAsOriginal } from '../../../cluster/src/state/origin.ts';
import { contextNameOf } from '../state/context-name.ts';
import {
  type RunningCluster,
  type RunningProcess,
  etcdctlEnvironment,
  readRunning,
  removeRunning,
  writeRunning,
} from '../../../cluster/src/state/running-file.ts';
import { type StateDirectory, prepareStateDirectory, replaceFile, stateDirectory } from '../../../cluster/src/state/state-directory.ts';
import { pinMembers } from '../state/store-members.ts';
import { type Assembly, type AssemblyOptions, assembleCluster, untilStarted } from '../../../cluster/src/assembly/assemble.ts';
import { runningRecord } from '../../../cluster/src/assembly/running-record.ts';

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
  readonly onProgress?: (progress: Progress) => void;
}

export type Progress =
  | { readonly type: 'process'; readonly event: ProcessEvent; readonly serves: string | undefined }
  /** Emitted once the runtime is chosen. `summary` describes pod isolation and how to improve it, without a full stop. */
  | { readonly type: 'runtime'; readonly summary: string }
  /** Something is stuck and is being retried, or needs the user's attention. */
  | { readonly type: 'problem'; readonly problem: string }
  /** Says which pods a cluster or a node that stops is waiting for, or has killed. */
  | { readonly type: 'stopping'; readonly text: string }
  | { readonly type: 'ready' };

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

/** Thrown when the cluster's supervisor is already running. */
export class AlreadyUpError extends OperatingError {
  constructor({ cluster, pid }: RunningCluster) {
    super('ALREADY_UP', `cluster ${cluster} is up already (process ${pid})`);
  }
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
  const { clock, signal, configFile } = options;
  const startedAtMs = clock.wallMs();
  const state = stateDirectory(options.config.name, options.stateBase);
  let nodeChanges = options.resetsNodes === true ? noNodeChanges : readNodeChanges(state);
  let config = await prepare({ ...options, config: withNodes(options.config, nodeChanges.added) }, state);
  if (options.resetsNodes === true) writeNodeChanges(state, nodeChanges);
  const startConfig = { ...config, kubelets: config.kubelets.slice(0, options.config.kubelets.length) };
  const initialNodes = config.kubelets.length;
  const { ranges, notices, release } = await claimRanges(config, state, options.randomness);
  for (const problem of notices) options.onProgress?.({ type: 'problem', problem });
  const firstPeerPorts = readFirstPeerPorts(state);
  let runtime: RuntimeSpec = { type: config.runtime === 'process' ? 'process' : 'sandbox' };
  const contextName = contextNameOf(state);
  const firstName = existsSync(state.firstName) ? readFileSync(state.firstName, 'utf8') : undefined;
  const currentSpec = (): ClusterSpec => ({
    ...localSpec(config, {
      stateDirectory: state.root,
      runtime,
      ranges,
      firstPeerPorts,
      nodeChanges,
      initialNodes,
      simulatedNodes: options.simulatedNodes,
    }),
    contextName,
    firstName,
    grpcEngine: options.grpcEngine,
  });
  const spec = currentSpec();
  let record = runningRecord({ spec, state, outputs: {} }, configFile);
  const save = (): void =>
    writeRunning(state.running, { ...record, config: startConfig, processes: assembly.processes });
  const report = (progress: Progress): void => {
    if (progress.type === 'runtime') record = { ...record, pods: progress.summary };
    if (progress.type === 'ready') record = { ...record, ready: true };
    save();
    options.onProgress?.(progress);
  };
  writeRunning(state.running, record);
  replaceFile(state.etcdctl, etcdctlEnvironment(record.brainEndpoints, record.storeCredential));
  const onEvent = (event: ProcessEvent, serves: string | undefined): void => report({ type: 'process', event, serves });
  const ended = new AbortController();
  const problems = new Map<string, string | undefined>();
  const onProblem = (source: string, problem: string | undefined): void => {
    if (ended.signal.aborted || problems.get(source) === problem) return;
    record = { ...record, problems: [...problems.set(source, problem).values()].filter((one) => one !== undefined) };
    save();
    if (problem !== undefined) options.onProgress?.({ type: 'problem', problem });
  };
  const fd = openSync(state.log('supervisor'), 'a', 0o600);
  const logger = createLogger({ component: 'supervisor', level: 'info', fd });
  const assembly = assembleCluster(spec, { ...options, logger, onEvent, onProblem });
  const useRuntime = (chosen: RuntimeSpec): void => {
    runtime = chosen;
    assembly.apply(currentSpec());
  };
  const showStoppedNodes = (): void => {
    const names = currentSpec().machines.flatMap(({ name, absence }) => (absence === 'stopped' ? name : []));
    onProblem('stopped nodes', names.length === 0 ? undefined : `stopped until \`node start\`: ${names.join(', ')}`);
  };
  const stopPodsIn = async (directories: readonly string[]): Promise<void> => {
    if (config.nodes.keepPods) return;
    const shutdown = await openPodShutdown(directories, {
      clock,
      kill: options.killPods,
      killHint: signal.aborted ? options.killHint : undefined,
      report: (text) => options.onProgress?.({ type: 'stopping', text }),
    });
    // The controllers would evict the pods of a node that is NotReady, and the next start would find them gone.
    shutdown.begin({ marksNotReady: false });
    await shutdown.follow();
  };
  const changeNodes = async (): Promise<void> => {
    const changes = readNodeChanges(state);
    await stopPodsIn([...changes.stopped, ...changes.removed].map((name) => state.node(name)));
    nodeChanges = changes;
    config = await drawPorts(withNodes(startConfig, nodeChanges.added), state.drawn, options.randomness);
    if (ended.signal.aborted) return;
    assembly.apply(currentSpec());
    showStoppedNodes();
    save();
  };
  let changing = Promise.resolve();
  const onNodeChanges = (): void => {
    changing = changing.then(changeNodes, changeNodes);
    changing
      .then(() => assembly.ready())
      .then(
        () => onProblem('nodes', undefined),
        (error: unknown) => onProblem('nodes', messageOf(error)),
      );
  };
  process.on(nodeChangesSignal, onNodeChanges);
  showStoppedNodes();

  async function run(): Promise<void> {
    if (config.processes === 'one') await preloadControlPlane();
    report({ type: 'runtime', summary: await chooseRuntime(assembly, { config, configFile, useRuntime }) });
    // Loaded late, while the processes start.
    const { untilReady } = await import('./readiness.ts');
    const waiting = { clock, logs: state.log('*'), waitingFor: () => assembly.starting };
    await untilStarted(assembly.ready(['apiserver']), waiting);
    await untilStarted(assembly.ready(['brain', 'admin', 'api-load-balancer']), waiting);
    // Only now: a directory of an older version may have been renamed, and must start again under its old name.
    if (firstName === undefined) replaceFile(state.firstName, config.name, { flush: true });
    const admin = provided(assembly.shared.admin, "the administrator's client");
    const isPresent = ({ name }: { name: string }) => ![...nodeChanges.stopped, ...nodeChanges.removed].includes(name);
    const stopped = AbortSignal.any([signal, ended.signal]);
    let onLate: (problem: string) => void;
    const late = new Promise<string>((resolve) => {
      onLate = (problem) => {
        onProblem('start', problem);
        resolve(problem);
      };
    });
    const becomeReady = async (): Promise<undefined> => {
      await untilReady({
        ...waiting,
        assembly,
        admin,
        config: { ...config, kubelets: config.kubelets.filter(isPresent) },
        startedAtMs,
        signal: stopped,
        onLate,
      });
      stopped.throwIfAborted();
      onProblem('start', undefined);
      report({ type: 'ready' });
    };
    const ready = becomeReady();
    const unready = await Promise.race([ready, late]);
    const shown = whileUp({
      state,
      ranges,
      admin,
      unready,
      onProblem,
      processes: () => assembly.processes,
      control: assembly.control,
    });
    await Promise.race([shown, ready.then(() => shown)]);
  }

  try {
    await unlessAborted(Promise.race([run(), assembly.failed, failWhenMoved(state, clock, ended.signal)]), signal);
  } finally {
    ended.abort();
    // A kubelet that was killed, or took too long to stop, has left its pods' Secrets there.
    const freeMemory = () => (spec.runtime?.keepPods === true ? undefined : removeMemoryDirectoriesBelow(state.root));
    await endAll([
      () => stopPodsIn(nodeDirectories(state)),
      () => assembly.close(),
      freeMemory,
      release,
      () => removeRunning(state.running),
      () => closeSync(fd),
    ]);
    process.off(nodeChangesSignal, onNodeChanges);
  }
}

/** Makes sure that the cluster can start, and returns its config with all ports set. */
async function prepare(options: LocalClusterOptions, state: StateDirectory): Promise<ClusterConfig> {
  const { configFile, clock } = options;
  const running = readRunning(state.running);
  if (running) throw new AlreadyUpError(running);
  if (existsSync(state.machine)) {
    const text = `${state.root} is the state of a machine of \`init\` or \`join\`, not of a local cluster: choose another --state-dir`;
    throw new OperatingError('STATE_UNUSABLE', text);
  }
  prepareStateDirectory(state);
  pinMembers(state, options.config.brain.members);
  const config = await settlePorts(options.config, state, options);
  if (isCopy(state)) {
    await disownPods(state);
    disownRanges(config, state);
  }
  markAsOriginal(state);
  checkStoreTls(options, state);
  await checkPortsFree(controlPlanePorts(config), configFile);
  if (config.runtime !== 'process') return config;
  if (existsSync(state.keptNamespaces)) {
    const { removeKeptNamespaces } = await import('../components/namespaces.ts');
    await removeKeptNamespaces(state, clock);
  }
  await checkPortsFree(kubeletPorts(config), configFile);
  return config;
}

/**
 * Members keep the URLs with which they began, scheme included.
 * @throws OperatingError `STORE_TLS_CHANGED`
 */
function checkStoreTls({ config: { brain, name }, configFile }: LocalClusterOptions, state: StateDirectory): void {
  const hasData = brain.members.some((member) => existsSync(state.brain(member.name)));
  const hadTls = existsSync(certificateFiles(state.storePki, 'ca').certificate);
  if (!hasData || hadTls === brain.tls) return;
  const text = hadTls
    ? `the store of cluster ${name} was created with TLS, which can't be turned off: take \`tls: false\` out of ${configFile}`
    : `the store of cluster ${name} began in clear text, open to every user of this machine, and can't change: write \`tls: false\` below \`brain:\` in ${configFile} to go on with it`;
  throw new OperatingError('STORE_TLS_CHANGED', `${text}, or remove ${state.root} to start over`);
}

/** Loads code while this thread would only wait for the certificates and the trial pod, so it lets those begin first. */
async function preloadControlPlane(): Promise<void> {
  await setImmediate();
  await Promise.all(['brain', 'apiserver', 'scheduler', 'controllers'].map(loadComponent));
}

interface RuntimeChoice extends Pick<LocalClusterOptions, 'config' | 'configFile'> {
  readonly useRuntime: (runtime: RuntimeSpec) => void;
}

const plainPods = 'images will not run, and pods are plain processes that share this machine’s ports and files';
const sandboxedPods = 'pods have a network, files and processes of their own';

/**
 * Waits for the cluster namespaces, and falls back to the process runtime if this machine allows none.
 * @returns what pods have, for the user
 * @throws OperatingError `SANDBOX_UNAVAILABLE` if the config needs the sandbox
 */
async function chooseRuntime(assembly: Assembly, { config, configFile, useRuntime }: RuntimeChoice): Promise<string> {
  if (config.runtime === 'process') return plainPods;
  try {
    await assembly.ready(['namespaces']);
    const limitation = assembly.shared.clusterNetwork?.limitation;
    return limitation === undefined ? sandboxedPods : `${sandboxedPods}; ${limitation}`;
  } catch (error) {
    if (!(error instanceof SandboxUnavailableError)) throw error;
    if (config.runtime === 'sandbox' || config.dualStack) {
      const field = config.dualStack ? 'dualStack: true' : 'runtime: sandbox';
      throw new OperatingError(error.code, `${field}: ${error.message}`, { cause: error });
    }
    await checkPortsFree(kubeletPorts(config), configFile);
    useRuntime({ type: 'process', advice: `for a sandbox, ${error.remedy}` });
    const host =
      config.network.hostPorts.length > 0 ? ', and reach it as localhost, not as host.flotilla.internal' : '';
    return `${plainPods}${host}, because a sandbox did not start (${error.reason}): \`flotilla doctor\` shows what to do`;
  }
}
