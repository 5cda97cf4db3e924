/**
 * Implements `flotilla node add`, `stop` and `start` for a local cluster. Each command records its change in
 * `nodes.json`, signals the supervisor, and waits for the result.
 */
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
  /** The node's name. Default: the next free `node-N`. */
  readonly name: string | undefined;
  readonly labels: Readonly<Record<string, string>>;
  /** The node's taints, in the syntax of `kubectl taint`. */
  readonly taints: readonly string[];
}

/**
 * Adds a new node to a running local cluster, or brings back a removed one, and waits until it is Ready.
 * @returns the node's name
 * @throws OperatingError `INVALID_OPTIONS` or `CONFIG_INVALID` if the node cannot be added
 */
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
    // A node that is added again keeps its position in the list, and therefore its addresses.
    const all = [...new Map([...added, node].map((one) => [one.name, one])).values()];
    // This call only validates: it throws if the cluster has no room for another node.
    withNodes(config, all);
    return { added: all, ...rest };
  });
  await untilReady(name, context);
  return name;
}

/**
 * Stops a node's pods, and then its kubelet and proxy, without draining it.
 * @throws OperatingError `NODE_NOT_FOUND` if the cluster has no such node
 */
export async function stopLocalNode(
  name: string,
  context: LocalNodeContext,
  podWait: PodWait,
  how: 'stopped' | 'removed' = 'stopped',
): Promise<void> {
  const { running } = context;
  requireNode(running, name);
  const pids = processesOf(running, name).flatMap(({ pid = running.pid }) => (pid === running.pid ? [] : pid));
  // This command only watches the pods shut down. The supervisor initiates the shutdown, so that the node stops even if
  // this command is killed.
  const shutdown = await openPodShutdown([stateOf(running).node(name)], podWait);
  await changeNodes(running, (changes) => ({ ...changes, [how]: [...without(changes[how], name), name] }));
  await shutdown.follow();
  const runs = (): boolean =>
    processesOf(running, name).length > 0 || pids.some((pid) => processIdentity(pid) !== undefined);
  // Keep waiting for the processes even after Ctrl-C, which only cuts short the wait for the pods.
  const whatRuns = () => Promise.resolve(runs() ? `the kubelet of ${name} has not stopped` : undefined);
  await waitUntil(withoutInterruption(context), whatRuns, { pids: () => [running.pid, ...pids] });
}

/**
 * Starts a stopped node and resolves when it is Ready.
 * @throws OperatingError `NODE_NOT_FOUND` if the cluster has no such node
 */
export async function startLocalNode(
  name: string,
  context: LocalNodeContext,
  report: PodWait['report'],
): Promise<void> {
  const { running } = context;
  requireNode(running, name);
  // If one of the node's processes has died, stop the node first. Otherwise, with `restart: never`, the supervisor
  // would not start that process again.
  if (processesOf(running, name).some(({ pid }) => pid === undefined))
    await stopLocalNode(name, context, { clock: context.clock, report, kill: new AbortController().signal });
  await changeNodes(running, (changes) => ({ ...changes, stopped: without(changes.stopped, name) }));
  await untilReady(name, context);
}

/** Returns the names of the local cluster's nodes, including stopped ones but not removed ones. */
export function localNodeNames(running: RunningCluster): readonly string[] {
  const { added, removed } = readNodeChanges(stateOf(running));
  return withNodes(configOf(running), added).kubelets.flatMap(({ name }) => (removed.includes(name) ? [] : name));
}

const invalid = (message: string): OperatingError => new OperatingError('INVALID_OPTIONS', message);
const without = (names: readonly string[], name: string): string[] => names.filter((one) => one !== name);
const stateOf = ({ kubeconfig }: RunningCluster): StateDirectory => stateDirectoryAt(dirname(kubeconfig));

function configOf({ cluster, config }: RunningCluster): ClusterConfig {
  // The cast is safe because the supervisor wrote this config to `running.json`.
  if (config) return config as ClusterConfig;
  throw new OperatingError('NOT_UP', `cluster ${cluster} is still starting`);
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

/** Returns the node's kubelet and proxy processes that the supervisor has currently launched. */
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
