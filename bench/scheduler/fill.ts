/** Creates the nodes, pods and other objects of a scheduler benchmark workload before the scheduler starts. */
import {
  type KubeObject,
  type Pod,
  csiNodes,
  namespaces,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  priorityClasses,
  serviceAccounts,
  services,
} from '@flotilla/api';
import { storeClaims, storeDeviceClass, storeGroups, storeSlices } from './devices-and-groups.ts';
import { type Clients, numbered, storeCopies } from './copies.ts';
import {
  type NodeDraft,
  type PodTemplate,
  buildCsiNode,
  highClass,
  initialNamespace,
  measuredNamespace,
  buildNode,
  buildPod,
  buildBoundVolumeAndClaim,
  templates,
} from './templates.ts';
import type { Workload } from './workloads.ts';

async function storeNodes(clients: Clients, names: readonly string[], draft: NodeDraft): Promise<void> {
  await storeCopies(clients, nodes, {
    names,
    model: (name) => buildNode(name, 0, draft),
    adjust(copy, index) {
      // Replace the copied Node's spec with a fresh one from `buildNode`, because admission has added the not-ready
      // taint to it.
      const { metadata, spec } = buildNode(copy.metadata.name, index, draft);
      return { ...copy, metadata: { ...copy.metadata, ...metadata }, spec };
    },
  });
  const { csi, slices = [] } = draft;
  await storeSlices(clients, names, slices);
  if (csi) await storeCopies(clients, csiNodes, { names, model: (name) => buildCsiNode(name, csi) });
}

interface PodSeries {
  readonly names: readonly string[];
  readonly namespace: string;
  readonly template: PodTemplate;
  readonly adjust?: (copy: Pod, index: number) => Pod;
}

async function storePods(clients: Clients, { namespace, template, ...series }: PodSeries): Promise<void> {
  const { names } = series;
  const { volume: kind } = template;
  if (kind) {
    await storeCopies(clients, persistentVolumes, {
      names,
      model: (name) => buildBoundVolumeAndClaim(name, namespace, kind).volume,
    });
    await storeCopies(clients, persistentVolumeClaims, {
      names,
      model: (name) => buildBoundVolumeAndClaim(name, namespace, kind).claim,
    });
  }
  if (template.devices) await storeClaims(clients, { names, namespace, devices: template.devices });
  const join = await storeGroups(clients, { names, namespace, template });
  const adjust = join ? (pod: Pod, i: number) => join(series.adjust?.(pod, i) ?? pod, i) : series.adjust;
  await storeCopies(clients, pods, {
    names,
    ...(adjust && { adjust }),
    model: (name) => buildPod(name, namespace, template),
  });
}

export async function fill(clients: Clients, workload: Workload): Promise<void> {
  const { client } = clients;
  const { initial = [], initialNamespaces: spaces = 1, waiting, measured } = workload;
  const spaceOf = (index: number): string => (spaces === 1 ? initialNamespace : `init-${index % spaces}`);
  const labels = { team: 'devops' };
  const space = (name: string): KubeObject => ({ apiVersion: 'v1', kind: 'Namespace', metadata: { name, labels } });
  const names = [...new Set([measuredNamespace, ...Array.from({ length: spaces }, (_none, i) => spaceOf(i))])];
  for (const namespace of names) {
    await client.resource(namespaces).create(space(namespace) as never);
    // Create the default ServiceAccount here, because no controller runs to create it and kube-apiserver rejects a pod
    // whose ServiceAccount does not exist.
    const metadata = { namespace, name: 'default' };
    await client.resource(serviceAccounts).create({ apiVersion: 'v1', kind: 'ServiceAccount', metadata });
  }
  await client.resource(priorityClasses).create({
    apiVersion: 'scheduling.k8s.io/v1',
    kind: 'PriorityClass',
    metadata: { name: highClass },
    value: 10,
  });
  let made: readonly string[] = [];
  for (const { count, name, ...draft } of workload.nodes) {
    const own = name === undefined ? numbered('node', count, made.length) : [name];
    await storeNodes(clients, own, draft);
    made = [...made, ...own];
  }
  if (workload.nodes.some(({ slices }) => slices))
    await storeDeviceClass(clients, { nodes: made, allocated: workload.allocated?.count ?? 0 });
  const placed = (pod: Pod, i: number): Pod => ({
    ...pod,
    metadata: { ...pod.metadata, namespace: spaceOf(i) },
    spec: { ...pod.spec, nodeName: made[i % made.length] ?? '' },
  });
  for (const [set, { template, count }] of initial.entries()) {
    await storePods(clients, {
      names: numbered(`initial-${set}`, count),
      namespace: spaceOf(0),
      template,
      adjust: placed,
    });
  }
  if (workload.service) {
    await client.resource(services).create({
      apiVersion: 'v1',
      kind: 'Service',
      metadata: { name: 'measured', namespace: measuredNamespace },
      spec: { selector: templates.labeled.labels, ports: [{ port: 80 }] },
    });
  }
  for (const [prefix, set] of Object.entries({ waiting, measured })) {
    if (!set) continue;
    await storePods(clients, {
      names: numbered(prefix, set.count),
      namespace: measuredNamespace,
      template: set.template,
    });
  }
}
