/** Reads the state of a running cluster over the etcd API and the Kubernetes API, like any other client. */
import { type ElectionStatus, type Node, type Pod, isReady, nodes, podSummary, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { timeoutSignal, withAnySignal } from '@flotilla/base';
import type { EtcdClient } from '@flotilla/store-client';
import type { AdminClients } from '../manager/component.ts';
import { type ElectionReader, readElections } from './elections.ts';

export interface MemberView {
  readonly endpoint: string;
  readonly status: 'leader' | 'follower' | 'no leader' | 'down';
  readonly term: number;
  readonly revision: number;
}

export interface ClusterView {
  readonly members: readonly MemberView[];
  readonly elections: readonly ElectionStatus[];
  readonly nodes: readonly { readonly name: string; readonly ready: boolean }[];
  readonly pods: readonly PodView[];
  /**
   * The number of nodes or pods, set only if there are too many to watch individually. The corresponding list is then
   * empty.
   */
  readonly counted?: { readonly nodes?: number | undefined; readonly pods?: number | undefined };
  /** Whether the API server answered. */
  readonly apiAnswers: boolean;
}

export interface PodView {
  readonly name: string;
  readonly namespace: string;
  readonly status: string;
  readonly ready: boolean;
  readonly node: string;
  readonly address: string;
}

/** The request timeout. It is generous so that a component on a busy machine is not shown as down. */
const limits = { timeoutMs: 3000 };

export type ReadObjects = (signal: AbortSignal) => Promise<Pick<ClusterView, 'nodes' | 'pods' | 'counted'>>;

function listObjects(api: ApiClient): ReadObjects {
  return async (signal) => {
    const [nodeList, podList] = await Promise.all([
      api.resource(nodes).list({ signal }),
      api.resource(pods).list({ signal }),
    ]);
    return { nodes: nodeList.items.map(nodeView), pods: podList.items.map(podView) };
  };
}

export interface Readers {
  /** Reads the nodes and pods. Default: lists all of them from the API server. */
  readonly objects?: ReadObjects;
  /** Reads the state of the leader elections. Default: opens a new connection for each read. */
  readonly elections?: ElectionReader['read'];
}

export async function observeCluster(
  { etcd, endpoints, api, access }: AdminClients,
  signal: AbortSignal,
  { objects = listObjects(api), elections = (limited) => readElections(access, limited) }: Readers = {},
): Promise<ClusterView> {
  const members = Promise.all(endpoints.map((endpoint) => observeMember(etcd, endpoint, signal)));
  const ofApi = withAnySignal([signal, timeoutSignal(limits.timeoutMs)], (limited) =>
    observeObjects({ objects, elections }, limited),
  );
  return { members: await members, ...(await ofApi) };
}

async function observeMember(etcd: EtcdClient, endpoint: string, signal: AbortSignal): Promise<MemberView> {
  try {
    const { header, leader } = await etcd.maintenance.status(endpoint, { ...limits, signal });
    const status = leader === 0n ? 'no leader' : leader === header.memberId ? 'leader' : 'follower';
    return { endpoint, status, term: header.raftTerm, revision: header.revision };
  } catch (error) {
    // The error is dropped because the view shows only that the store member is down. The member's log has the reason.
    if (!(error instanceof Error)) throw error;
    return { endpoint, status: 'down', term: 0, revision: 0 };
  }
}

type ObjectsView = Pick<ClusterView, 'elections' | 'nodes' | 'pods' | 'counted' | 'apiAnswers'>;

async function observeObjects(read: Required<Readers>, signal: AbortSignal): Promise<ObjectsView> {
  try {
    const [elections, objects] = await Promise.all([read.elections(signal), read.objects(signal)]);
    return { elections, ...objects, apiAnswers: true };
  } catch (error) {
    if (!(error instanceof Error)) throw error;
    return { elections: [], nodes: [], pods: [], apiAnswers: false };
  }
}

export function nodeView(node: Node): ClusterView['nodes'][number] {
  return { name: node.metadata.name, ready: isReady(node) };
}

export function podView(pod: Pod): PodView {
  const { metadata, spec, status } = pod;
  return {
    name: metadata.name ?? '',
    namespace: metadata.namespace ?? '',
    status: podSummary(pod).status,
    ready: isReady(pod),
    node: spec.nodeName ?? '',
    address: status?.podIP ?? '',
  };
}
