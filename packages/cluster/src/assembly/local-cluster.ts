/**
 * A cluster on this machine, as `flotilla up` runs it. It is ready when the members and the components have leaders,
 * every component serves, every node is Ready, and a first write has succeeded.
 */
import { existsSync } from 'node:fs';
import { setImmediate } from 'node:timers/promises';
import { OperatingError, endAll, unlessAborted } from '@flotilla/base';
import { removeMemoryDirectoriesBelow } from '@flotilla/linux';
import { type AdminClients, SandboxUnavailableError, provided } from '../components/component.ts';
import { type ClusterConfig, controlPlanePorts, kubeletPorts } from '../config/cluster-config.ts';
import { localSpec } from '../config/local-spec.ts';
import { checkPortsFree, drawPorts } from '../config/ports.ts';
import type { ProcessEvent } from '../manager/supervised-process.ts';
import { certificateFiles } from '../pki/cluster-certificates.ts';
import { loadComponent } from '../plan/catalog.ts';
import type { ClusterSpec, RuntimeSpec } from '../spec.ts';
import { readRemovedNodes, removedNodesSignal } from '../state/removed-nodes.ts';
import {
  type RunningCluster,
  type RunningProcess,
  etcdctlEnvironment,
  readRunning,
  removeRunning,
  writeRunning,
} from '../state/running-file.ts';
import { type StateDirectory, prepareStateDirectory, replaceFile, stateDirectory } from '../state/state-directory.ts';
import { type Assembly, type AssemblyOptions, assembleCluster, untilStarted } from './assemble.ts';
import { runningRecord } from './running-record.ts';

export interface LocalClusterOptions extends Omit<AssemblyOptions, 'onEvent'>, Pick<ClusterSpec, 'grpcEngine'> {
  readonly config: ClusterConfig;
  /** The config's source, for messages. */
  readonly configFile: string;
  /** The directory that holds the state directories of all clusters. */
  readonly stateBase: string;
  /** Aborted to stop the cluster. */
  readonly signal: AbortSignal;
  readonly onProgress?: (progress: Progress) => void;
}

export type Progress =
  | { readonly type: 'process'; readonly event: ProcessEvent; readonly serves: string | undefined }
  /** Emitted once the runtime is chosen. `summary` describes pod isolation and how to improve it, without a full stop. */
  | { readonly type: 'runtime'; readonly summary: string }
  | { readonly type: 'ready' };

/** A local cluster that is ready. */
export interface LocalCluster {
  readonly state: StateDirectory;
  readonly admin: AdminClients;
  readonly processes: () => readonly RunningProcess[];
}

/** Thrown when the cluster's supervisor is already running. */
export class AlreadyUpError extends OperatingError {
  constructor({ cluster, pid }: RunningCluster) {
    super('ALREADY_UP', `cluster ${cluster} is up already (process ${pid})`);
  }
}

/**
 * Starts the cluster and runs `whileUp` with it. Stops it when that returns, the signal is aborted, or a component fails.
 * @throws OperatingError whose message has one sentence per problem, for the user
 */
export async function withLocalCluster(
  options: LocalClusterOptions,
  whileUp: (cluster: LocalCluster) => Promise<void>,
): Promise<void> {
  const { clock, signal, configFile } = options;
  const startedAtMs = clock.wallMs();
  const state = stateDirectory(options.config.name, options.stateBase);
  const config = await prepare(options, state);
  let runtime: RuntimeSpec = { type: config.runtime === 'process' ? 'process' : 'sandbox' };
  const currentSpec = (): ClusterSpec => ({
    ...localSpec(config, { stateDirectory: state.root, runtime, removedNodes: readRemovedNodes(state) }),
    grpcEngine: options.grpcEngine,
  });
  const spec = currentSpec();
  let record = runningRecord({ spec, state, outputs: {} }, configFile);
  const report = (progress: Progress): void => {
    if (progress.type === 'runtime') record = { ...record, pods: progress.summary };
    if (progress.type === 'ready') record = { ...record, ready: true };
    writeRunning(state.running, { ...record, processes: assembly.processes });
    options.onProgress?.(progress);
  };
  writeRunning(state.running, record);
  replaceFile(state.etcdctl, etcdctlEnvironment(record.brainEndpoints, record.storeCredential));
  const onEvent = (event: ProcessEvent, serves: string | undefined): void => report({ type: 'process', event, serves });
  const assembly = assembleCluster(spec, { ...options, onEvent });
  const useRuntime = (chosen: RuntimeSpec): void => {
    runtime = chosen;
    assembly.apply(currentSpec());
  };
  const stopRemovedNodes = (): void => {
    assembly.apply(currentSpec());
    writeRunning(state.running, { ...record, processes: assembly.processes });
  };
  process.on(removedNodesSignal, stopRemovedNodes);

  async function run(): Promise<void> {
    if (config.processes === 'one') await preloadControlPlane();
    report({ type: 'runtime', summary: await chooseRuntime(assembly, { config, configFile, useRuntime }) });
    // Loaded late, while the processes start.
    const { untilReady } = await import('./readiness.ts');
    const waiting = { clock, logs: state.log('*'), waitingFor: () => assembly.starting };
    await untilStarted(assembly.ready(['apiserver']), waiting);
    await untilStarted(assembly.ready(), waiting);
    const admin = provided(assembly.shared.admin, "the administrator's client");
    const kubelets = config.kubelets.filter(({ name }) => !readRemovedNodes(state).includes(name));
    await untilReady({ ...waiting, admin, config: { ...config, kubelets }, startedAtMs, signal });
    signal.throwIfAborted();
    report({ type: 'ready' });
    await whileUp({ state, admin, processes: () => assembly.processes });
  }

  try {
    await unlessAborted(Promise.race([run(), assembly.failed]), signal);
  } finally {
    process.off(removedNodesSignal, stopRemovedNodes);
    // A kubelet that was killed, or took too long to stop, has left its pods' Secrets there.
    const freeMemory = () => (spec.runtime?.keepPods === true ? undefined : removeMemoryDirectoriesBelow(state.root));
    await endAll([() => assembly.close(), freeMemory, () => removeRunning(state.running)]);
  }
}

/** Makes sure that the cluster can start, and returns its config with all ports set. */
async function prepare(options: LocalClusterOptions, state: StateDirectory): Promise<ClusterConfig> {
  const { configFile, randomness, clock } = options;
  const running = readRunning(state.running);
  if (running) throw new AlreadyUpError(running);
  prepareStateDirectory(state);
  const config = await drawPorts(options.config, state.drawn, randomness);
  checkStoreTls(options, state);
  await checkPortsFree(controlPlanePorts(config), configFile);
  if (config.runtime !== 'process') return config;
  if (existsSync(state.keptNamespaces)) {
    const { removeKeptNamespaces } = await import('../components/gateway/namespaces.ts');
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

const plainPods = 'pods are plain processes that share this machine’s ports and files';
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
    return `${plainPods}: a sandbox did not start (${error.reason}). To have one, ${error.remedy}`;
  }
}
