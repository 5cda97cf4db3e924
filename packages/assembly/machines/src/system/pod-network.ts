/** Checks a machine's pod network for `flotilla join`, and removes it for `flotilla leave`. */
import { readFileSync, rmSync } from 'node:fs';
import {
  type Node,
  internalAddressOf,
  isBehindNat,
  isServerNode,
  isReady,
  nodeVolumesPath,
  nodes,
  probeAddressIn,
  readTunnelReport,
} from '@flotilla/api';
import { type ApiClient, createApiClient, loadKubeconfig } from '@flotilla/api-client';
import { type Dial, OperatingError, dialTcp, errorCodeOf, systemClock, timeoutSignal } from '@flotilla/base';
import { type Round, type WaitContext, findLastingProblem, waitUntil } from '@flotilla/cluster';
import { createSocketFactory } from '@flotilla/linux';
import {
  type PodNetwork,
  answersProbe,
  cniConfigFile,
  describePort,
  podNetworkOf,
  podNetworks,
  probeNamespace,
  removeMachineNetwork,
} from '@flotilla/network';
import { hasOwnKubelet } from '@flotilla/status';
import { cniDirectory, policiesLoadedFile } from '../requirements.ts';
import { machinePorts } from '../spec.ts';

export interface PodNetworkCheck extends Omit<WaitContext, 'clock'> {
  /** Path of the node's kubeconfig. */
  readonly kubeconfig: string;
  readonly nodeName: string;
  /** True if the node uses no CNI configuration of the machine. Default: false. */
  readonly ignoresCni?: boolean;
}

/**
 * How long the pod network check may keep failing. It is long enough for the other nodes to add their routes, and for a
 * node that has just died to become NotReady.
 */
const stallMs = 20_000;
const kubeletDialTimeoutMs = 1_000;

/**
 * Checks the pod network by sending a packet from this node's probe namespace to the probe namespace of every other
 * Ready node, and waiting for the reply. Probe namespaces are connected like pods, but need no image. Call it once the
 * node is Ready. Nodes on which Flotilla is stopped are skipped, and the status line names them.
 * @returns a status line for the user
 * @throws OperatingError `POD_NETWORK_BLOCKED` if a node does not reply. The message names the nodes and the likely
 *   cause.
 */
export async function checkPodNetwork({
  kubeconfig,
  nodeName,
  ignoresCni = false,
  ...waiting
}: PodNetworkCheck): Promise<string> {
  const foreign = ignoresCni ? undefined : cniConfigFile(cniDirectory);
  if (foreign !== undefined) return `the pod network is left to the CNI plugins of ${foreign}, and was not checked`;
  const client = createApiClient({ ...(await loadKubeconfig(kubeconfig)), transport: 'rest' });
  const sockets = createSocketFactory([`--net=/run/netns/${probeNamespace}`]);
  const context = { ...waiting, clock: systemClock };
  let all: readonly Node[] = [];
  let peers: readonly Node[] = [];
  let stopped: readonly Node[] = [];
  let cutOff: readonly Node[] = [];
  const whoIsSilent = async ({ measure }: Round): Promise<string | undefined> => {
    // `measure` extends the network check's timeout if this call is slow, so that a slow cluster is not mistaken for a
    // blocked port.
    all = await measure(listNodes(client, context));
    peers = all.filter((node) => node.metadata.name !== nodeName && isReadyHost(node));
    const silent = await silentAmong(peers, sockets.dial);
    const areStopped = await Promise.all(silent.map(isKubeletStopped));
    stopped = silent.filter((_, i) => areStopped[i]);
    cutOff = silent.filter((_, i) => !areStopped[i]);
    return cutOff.length === 0 ? undefined : blocked(nodeName, cutOff);
  };
  try {
    const problem = await findLastingProblem(context, whoIsSilent, { stallMs, pollMs: 100, retries: () => false });
    const [own, network] = [all.find(({ metadata }) => metadata.name === nodeName), podNetworkOf(all)];
    if (problem !== undefined)
      throw new OperatingError('POD_NETWORK_BLOCKED', `${problem}: ${adviseOnSilence(own, cutOff, network)}`);
    return describeSuccess(peers, stopped, network);
  } finally {
    sockets.close();
    client.close();
  }
}

/**
 * Lists the Nodes, and retries on errors, because the API load balancer may be switching servers, or a new server may
 * not be ready yet.
 */
async function listNodes(client: ApiClient, context: WaitContext): Promise<readonly Node[]> {
  let items: readonly Node[] = [];
  await waitUntil(
    context,
    async () => void ({ items } = await client.resource(nodes).list({ signal: context.signal })),
  );
  return items;
}

/**
 * Returns true for a Ready node that runs Flotilla's kubelet. Nodes that joined with kubeadm are excluded, because they
 * lack the network namespace that answers Flotilla's connectivity probes.
 */
function isReadyHost(node: Node): boolean {
  return isReady(node) && hasOwnKubelet(node);
}

async function silentAmong(peers: readonly Node[], dial: Dial): Promise<readonly Node[]> {
  const answers = await Promise.all(
    peers.map(({ spec }) => answersProbe(probeAddressIn(spec.podCIDRs) ?? '', dial, systemClock)),
  );
  return peers.filter((_, i) => !answers[i]);
}

/**
 * Returns true if the node's machine refuses connections to the kubelet's port. This detects a node on which Flotilla
 * has been stopped. Such a node stays Ready for two minutes, but it adds no route to a new node, and so cannot answer
 * that node's probes. A firewall that rejects packets causes the same error, so the message to the user names both
 * causes.
 */
async function isKubeletStopped(node: Node): Promise<boolean> {
  const target = { host: internalAddressOf(node) ?? '', port: machinePorts.kubelet };
  try {
    (await dialTcp(target, { signal: timeoutSignal(kubeletDialTimeoutMs) })).destroy();
    return false;
  } catch (error) {
    return errorCodeOf(error) === 'ECONNREFUSED';
  }
}

function describeSuccess(peers: readonly Node[], stopped: readonly Node[], network: PodNetwork): string {
  if (peers.length === 0) return 'no other node is Ready, so the pod network was not checked';
  const namesOf = (some: readonly Node[]): string => some.map(({ metadata }) => metadata.name).join(', ');
  const reached = peers.filter((peer) => !stopped.includes(peer));
  return [
    ...(reached.length > 0 ? [`pods reach the pods of ${namesOf(reached)}`] : []),
    ...(stopped.length > 0 ? [describeStopped(namesOf(stopped), network)] : []),
  ].join('; ');
}

function describeStopped(names: string, network: PodNetwork): string {
  return (
    `pods do not reach the pods of ${names}, where Flotilla seems to be stopped. If it is running there, a firewall ` +
    `rejects this machine: open ${describePort(network)} between the machines, in both directions`
  );
}

function blocked(nodeName: string, silent: readonly Node[]): string {
  const names = silent.map((node) => `${node.metadata.name} (${internalAddressOf(node)})`).join(', ');
  return `pods on ${nodeName} do not reach pods on ${names}`;
}

function adviseOnSilence(own: Node | undefined, silent: readonly Node[], network: PodNetwork): string {
  const problem = own && readTunnelReport(own)?.problem;
  if (problem !== undefined) return problem;
  if (own && isBehindNat(own)) {
    return silent.some(isServerNode)
      ? `open ${describePort(network)} of the servers for this machine's site`
      : `open ${describePort(network)} between those machines and the servers, which relay for this one`;
  }
  return `open ${describePort(network)} between the machines, in both directions`;
}

/** Returns how many packets have arrived through this machine's tunnels. */
export function countTunnelPackets(): number {
  const counters = readFileSync('/proc/net/dev', 'utf8');
  const count = ({ link }: PodNetwork) => Number(new RegExp(`^ *${link}: *\\d+ +(\\d+)`, 'm').exec(counters)?.[1] ?? 0);
  return count(podNetworks.encrypted) + count(podNetworks.plain);
}

/**
 * Removes everything that the node added to the machine's network. Call it after the agent and the pods have exited.
 * Idempotent.
 */
export async function cleanNodeNetwork(): Promise<void> {
  for (const file of [nodeVolumesPath, policiesLoadedFile]) rmSync(file, { force: true });
  await removeMachineNetwork(cniDirectory);
}
