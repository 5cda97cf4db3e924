/** `flotilla node add`, `stop` and `start`. Each records its change, signals the supervisor, and waits for the result. */
import { dirname } from 'node:path';
import type { ApiClient } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import { checkDocument } from '@flotilla/base/schema';
import {
  type PodWait,
  type RunningCluster,
  type RunningProcess,
  type StateDirectory,
  type WaitContext,
  openPodShutdown,
  processIdentity,
  readRunning,
  stateDirectoryAt,
  withoutInterruption,
  waitUntil,
} from '@flotilla/cluster';
import { findNode, whyNotReady } from '@flotilla/cluster/node-lifecycle';
import { type ClusterConfig, type NodeConfig, nodeSchema } from '../config/cluster-config.ts';
import { type NodeChanges, nodeChangesSignal, readNodeChanges, writeNodeChanges } from '../config/node-changes.ts';
import { nextName, withNodes } from '../config/resize.ts';
import { whileLocked } from '../state/records.ts';

export interface LocalNodeContext extends WaitContext {
  readonly api: ApiClient;
  readonly running: RunningCluster;
}

export interface NewNode {
  /** Default: the next free `node-N`. */
  readonly name: string | undefined;
  readonly labels: Readonly<Record<string, string>>;
  /** As `kubectl taint` takes them. */
  readonly taints: readonly string[];
}

/** Also brings a removed node back. @returns its name, once it is Ready. @throws OperatingError `INVALID_OPTIONS`, `CONFIG_INVALID` */
export async function addLocalNode(wanted: NewNode, context: LocalNodeContext): Promise<string> {
  const { api, running, signal } = context;
  const config = configOf(running);
  if (config.nodes.keepPods)
    throw invalid("the network of kept pods can't grow: start the cluster without `nodes.keepPods`");
  let name = wanted.name ?? '';
  const isRegistered = name !== '' && (await findNode(api, parseNode(wanted).name, signal)) !== undefined;
  await changeNodes(running, ({ added, stopped, removed }) => {
    name ||= nextName('node', withNodes(config, added).kubelets);
    if (isRegistered || localNodeNames(running).includes(name)) throw invalid(`there is a node ${name} already`);
    const node = parseNode({ ...wanted, name });
    const rest = { stopped: without(stopped, name), removed: without(removed, name) };
    if (config.kubelets.some((one) => one.name === name)) {
      if (Object.keys(node.labels).length + node.taints.length === 0) return { added, ...rest };
      throw invalid(`${name} gets its labels and taints from the config: add it without, or choose another name`);
    }
    // A node that comes back keeps its place, and with it its addresses.
    const all = [...new Map([...added, node].map((one) => [one.name, one])).values()];
    // Throws if the cluster has no room for it.
    withNodes(config, all);
    return { added: all, ...rest };
  });
  await untilReady(name, context);
  return name;
}

/** Stops a node's pods, and then its kubelet and proxy, without a drain. @throws OperatingError `NODE_NOT_FOUND` */
export async function stopLocalNode(
  name: string,
  context: LocalNodeContext,
  podWait: PodWait,
  how: 'stopped' | 'removed' = 'stopped',
): Promise<void> {
  const { running } = context;
  requireNode(running, name);
  const pids = processesOf(running, name).flatMap(({ pid = running.pid }) => (pid === running.pid ? [] : pid));
  // The supervisor begins the shutdown, so that the node stops even if this command is killed.
  const shutdown = await openPodShutdown([stateOf(running).node(name)], podWait);
  await changeNodes(running, (changes) => ({ ...changes, [how]: [...without(changes[how], name), name] }));
  await shutdown.follow();
  const runs = (): boolean =>
    processesOf(running, name).length > 0 || pids.some((pid) => processIdentity(pid) !== undefined);
  // A Ctrl-C has only shortened the wait for the pods.
  const whatRuns = () => Promise.resolve(runs() ? `the kubelet of ${name} has not stopped` : undefined);
  await waitUntil(withoutInterruption(context), whatRuns, { pids: () => [running.pid, ...pids] });
}

/** Resolves when the node is Ready. @throws OperatingError `NODE_NOT_FOUND` */
export async function startLocalNode(
  name: string,
  context: LocalNodeContext,
  report: PodWait['report'],
): Promise<void> {
  const { running } = context;
  requireNode(running, name);
  // With `restart: never`, the supervisor would leave a process that has died as it is.
  if (processesOf(running, name).some(({ pid }) => pid === undefined))
    await stopLocalNode(name, context, { clock: context.clock, report, kill: new AbortController().signal });
  await changeNodes(running, (changes) => ({ ...changes, stopped: without(changes.stopped, name) }));
  await untilReady(name, context);
}

/** The nodes that run or are stopped. */
export function localNodeNames(running: RunningCluster): readonly string[] {
  const { added, removed } = readNodeChanges(stateOf(running));
  return withNodes(configOf(running), added).kubelets.flatMap(({ name }) => (removed.includes(name) ? [] : name));
}

const invalid = (message: string): OperatingError => new OperatingError('INVALID_OPTIONS', message);
const without = (names: readonly string[], name: string): string[] => names.filter((one) => one !== name);
const stateOf = ({ kubeconfig }: RunningCluster): StateDirectory => stateDirectoryAt(dirname(kubeconfig));

function configOf({ cluster, config }: RunningCluster): ClusterConfig {
  // The supervisor has written it.
  if (config) return config as ClusterConfig;
  throw new OperatingError(
    'NOT_UP',
    `cluster ${cluster} is still starting, or runs an older version and needs a restart`,
  );
}

function parseNode(node: NewNode): NodeConfig {
  const { value, problems } = checkDocument(nodeSchema, node);
  if (problems.length === 0) return value;
  throw invalid(problems.map(({ path, message }) => `${path.join('.')} ${message}`).join('\n'));
}

function requireNode(running: RunningCluster, name: string): void {
  const names = localNodeNames(running);
  if (names.includes(name)) return;
  const text = `cluster ${running.cluster} has no node ${name}; it has ${names.join(', ') || 'none'}`;
  throw new OperatingError('NODE_NOT_FOUND', text);
}

async function changeNodes(running: RunningCluster, change: (changes: NodeChanges) => NodeChanges): Promise<void> {
  const state = stateOf(running);
  await whileLocked(state.nodeChanges, () => writeNodeChanges(state, change(readNodeChanges(state))));
  process.kill(running.pid, nodeChangesSignal);
}

/** A node's kubelet and proxy, as far as they are launched now. */
function processesOf(running: RunningCluster, node: string): readonly RunningProcess[] {
  const { processes = [] } = readRunning(stateOf(running).running) ?? {};
  return processes.filter(({ component, name }) =>
    [`kubelet/${node}`, `proxy/${node}-proxy`].includes(`${component}/${name}`),
  );
}

function untilReady(name: string, context: LocalNodeContext): Promise<void> {
  const { api, running, signal } = context;
  const pids = () => [running.pid, ...processesOf(running, name).flatMap(({ pid }) => pid ?? [])];
  return waitUntil(
    context,
    async ({ measure }) => {
      const ready = processesOf(running, name).filter(({ state }) => state === 'ready');
      if (ready.length < 2) return `${name} has not started: see \`status\`, and ${stateOf(running).log(name)}`;
      return whyNotReady(await measure(findNode(api, name, signal)));
    },
    { pids },
  );
}
