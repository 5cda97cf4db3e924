/**
 * This file serves Swarm's `/nodes` endpoints from Kubernetes Nodes. A Swarm node's ID is the Node's name, and its
 * labels are the Node's labels except those in the Kubernetes and Flotilla domains.
 */
import {
  type Node,
  type QualifiedName,
  type StringMap,
  internalAddressOf,
  isFinished,
  isReady,
  nodes as nodeKind,
  pods,
  quantityMillis,
  quantityUnits,
} from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { isRecord } from '@flotilla/base';
import { managerLabel } from '../plan/placement.ts';
import {
  type Call,
  type Collection,
  EngineError,
  type Filters,
  checkVersion,
  applyQueryFilters,
  hasLabel,
  lookUp,
  hashSpecVersion,
} from './engine-api.ts';
import { listTasks } from './tasks.ts';

interface NodeSpec {
  readonly Labels: StringMap;
  readonly Role: string;
  readonly Availability: string;
}

export interface SwarmNode {
  readonly node: Node;
  readonly spec: NodeSpec;
}

/** The taint of a drained node. Unlike a cordon, it also keeps the tasks of global services away. */
const drainTaint = { key: 'flotilla.dev/drained' satisfies QualifiedName, effect: 'NoSchedule' };

export async function listNodes({ client, signal }: Call): Promise<readonly SwarmNode[]> {
  const { items } = await client.resource(nodeKind).list({ signal });
  const isManager = ({ metadata }: Node): boolean => metadata.labels?.[managerLabel] !== undefined;
  const hasManagers = items.some(isManager);
  return items.map((node) => {
    const labels = Object.entries(node.metadata.labels ?? {}).filter(
      ([key]) => !/(^|\.)(kubernetes\.io|k8s\.io|flotilla\.dev)\//.test(key),
    );
    const isDrained = node.spec?.taints?.some(({ key }) => key === drainTaint.key) === true;
    const Availability = isDrained ? 'drain' : node.spec?.unschedulable === true ? 'pause' : 'active';
    return {
      node,
      spec: {
        Labels: Object.fromEntries(labels),
        Role: isManager(node) || !hasManagers ? 'manager' : 'worker',
        Availability,
      },
    };
  });
}

async function findNode(call: Call, ref: string): Promise<SwarmNode> {
  return lookUp(await listNodes(call), { what: 'node', ref }, ({ node: { metadata } }) => ({
    id: metadata.name,
    name: metadata.name,
  }));
}

function describe({ node, spec }: SwarmNode): object {
  const { metadata, status: { nodeInfo, capacity = {} } = {} } = node;
  return {
    ID: metadata.name,
    Version: { Index: hashSpecVersion(spec) },
    CreatedAt: metadata.creationTimestamp,
    UpdatedAt: metadata.creationTimestamp,
    Spec: spec,
    Description: {
      Hostname: metadata.name,
      Platform: { Architecture: nodeInfo?.architecture, OS: nodeInfo?.operatingSystem },
      Resources: {
        NanoCPUs: quantityMillis(capacity['cpu'] ?? 0) * 1e6,
        MemoryBytes: quantityUnits(capacity['memory'] ?? 0),
      },
      Engine: { EngineVersion: nodeInfo?.kubeletVersion },
    },
    Status: { State: isReady(node) ? 'ready' : 'down', Addr: internalAddressOf(node) },
    ManagerStatus:
      spec.Role === 'manager'
        ? { Reachability: isReady(node) ? 'reachable' : 'unreachable', Addr: internalAddressOf(node) }
        : undefined,
  };
}

/** Deletes the pods of Swarm's tasks. As in Docker, a drain leaves all other containers running. */
async function stopTasksOn(call: Call, node: string): Promise<void> {
  const { client, signal } = call;
  for (const { pod, service } of await listTasks(call)) {
    if (!service || pod.spec.nodeName !== node || isFinished(pod)) continue;
    // Without this condition, a job would count the task as failed.
    const conditions = [{ type: 'DisruptionTarget', status: 'True', reason: 'NodeDrained' }];
    const patch = { type: 'application/strategic-merge-patch+json', body: { status: { conditions } } } as const;
    await unlessNotFound(client.resource(pods).patch(pod.metadata, patch, { subresource: 'status', signal }));
    await unlessNotFound(client.resource(pods).delete(pod.metadata, {}, { signal }));
  }
}

const filters: Filters<SwarmNode> = {
  id: ({ node }, value) => node.metadata.name.startsWith(value),
  name: ({ node }, value) => node.metadata.name.startsWith(value),
  role: ({ spec }, value) => spec.Role === value,
  'node.label': ({ spec }, value) => hasLabel(spec.Labels, value),
};

export const nodes: Collection = {
  list: async (call) => applyQueryFilters(await listNodes(call), call, filters).map(describe),
  inspect: async (call, ref) => describe(await findNode(call, ref)),
  async update(call, ref) {
    const { node, spec } = await findNode(call, ref);
    checkVersion(call, hashSpecVersion(spec));
    const { Labels, Role, Availability } = (isRecord(call.body) ? call.body : {}) as Partial<NodeSpec>;
    if (Role !== spec.Role)
      throw new EngineError(
        400,
        "a node's role cannot be changed: it is set by the token that the node used for `flotilla join`",
      );
    if (!['active', 'pause', 'drain'].includes(Availability ?? ''))
      throw new EngineError(400, 'the availability must be active, pause or drain');
    const removed = Object.fromEntries(Object.keys(spec.Labels).map((key) => [key, null]));
    const others = (node.spec?.taints ?? []).filter(({ key }) => key !== drainTaint.key);
    const body = {
      metadata: { resourceVersion: node.metadata.resourceVersion, labels: { ...removed, ...Labels } },
      spec: {
        unschedulable: Availability !== 'active',
        taints: Availability === 'drain' ? [...others, drainTaint] : others,
      },
    };
    await call.client
      .resource(nodeKind)
      .patch(node.metadata, { type: 'application/merge-patch+json', body }, { signal: call.signal });
    if (Availability === 'drain') await stopTasksOn(call, node.metadata.name);
    return {};
  },
};
