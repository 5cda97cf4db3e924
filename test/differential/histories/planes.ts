/**
 * Starts the Kubernetes and the Flotilla control plane with identical simulated nodes, and keeps a cache of each one's
 * objects.
 */
import {
  type Event,
  type KubeObject,
  configMaps,
  controllerRevisions,
  cronJobs,
  daemonSets,
  deployments,
  endpointSlices,
  endpoints,
  events,
  jobs,
  namespaces,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  podDisruptionBudgets,
  pods,
  priorityClasses,
  replicaSets,
  replicationControllers,
  resourceQuotas,
  serviceAccounts,
  services,
  statefulSets,
} from '@flotilla/api';
import { type ApiClient, type ResourceType, createInformer, withoutManagedFields } from '@flotilla/api-client';
import { createTaskGroup } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { startSimulatedNodes } from '@flotilla/simulated-nodes';
import { type Maker, startControlPlane } from '../../support/control-plane/control-plane.ts';
import type { Teardown } from '../../support/cluster.ts';

export interface Plane {
  readonly client: ApiClient;
  /** Returns the Namespace, the objects in it, and the PersistentVolumes that are labeled with its name. */
  objectsOf(namespace: string): readonly KubeObject[];
  eventsAbout(object: KubeObject): readonly Event[];
}

export type Both<T> = Readonly<Record<Maker, T>>;

export const historyLabel = 'history';
export const nodeNames = ['node-0', 'node-1', 'node-2', 'node-3'] as const;
/** The taint that the last of the simulated nodes has. */
export const taint = { key: 'dedicated', value: 'few', effect: 'NoSchedule' } as const;
export const highPriority = 'high';

const compared: readonly ResourceType[] = [
  namespaces,
  pods,
  deployments,
  replicaSets,
  replicationControllers,
  statefulSets,
  daemonSets,
  controllerRevisions,
  jobs,
  cronJobs,
  services,
  endpoints,
  endpointSlices,
  podDisruptionBudgets,
  resourceQuotas,
  persistentVolumeClaims,
  persistentVolumes,
  configMaps,
  serviceAccounts,
];

/** Feature gates that conda-forge's older release needs, because they are on by default only from 1.35. */
const gates = '--feature-gates=DeploymentReplicaSetTerminatingReplicas=true,PodTopologyLabelsAdmission=true';
/** Disables leader election, so that a leader cannot lose its Lease when the machine is busy. */
const alone = ['--leader-elect=false'];
const unthrottled = ['--kube-api-qps=5000', '--kube-api-burst=5000'];
export const flags = {
  real: {
    apiserver: [gates],
    controllers: [
      gates,
      ...alone,
      ...unthrottled,
      '--node-monitor-grace-period=24h',
      '--allocate-node-cidrs=false',
      // Shorten the sync period, because the PersistentVolume binder polls, by default only every 15 s.
      '--pvclaimbinder-sync-period=2s',
      // Use one shared credential, because creating a token for each controller would add seconds to the start.
      '--use-service-account-credentials=false',
      '--kubeconfig=/etc/kubernetes/super-admin.conf',
    ],
    scheduler: [...alone, ...unthrottled],
  },
  flotilla: {
    controllers: [...alone, '--node-monitor-grace-seconds=86400', '--allocate-node-cidrs=false'],
    scheduler: alone,
  },
};

export async function startPlanes(t: Teardown): Promise<Both<Plane>> {
  const [real, flotilla] = await Promise.all([startPlane(t, 'real'), startPlane(t, 'flotilla')]);
  return { real, flotilla };
}

async function startPlane(t: Teardown, maker: Maker): Promise<Plane> {
  const parts = { store: maker, apiserver: maker, controllers: maker, scheduler: maker };
  const { api: client } = await startControlPlane(t, { ...parts, flags: flags[maker] });
  await addNodes(t, client);
  const priority = { apiVersion: 'scheduling.k8s.io/v1', kind: 'PriorityClass', value: 1000 } as const;
  await client.resource(priorityClasses).create({ ...priority, metadata: { name: highPriority } });

  const group = createTaskGroup();
  t.teardown(() => group.close());
  const caches = compared.map((type) =>
    createInformer(client, type, {
      indexers: { history: historyOf },
      // Set the kind explicitly, because the items of a list response do not have one.
      transform: (object) => ({ ...withoutManagedFields(object), kind: type.kind }),
    }),
  );
  const eventCache = createInformer<Event>(client, events, {
    indexers: { subject: ({ involvedObject }) => [involvedObject.uid ?? ''] },
  });
  for (const cache of [...caches, eventCache]) cache.start(group);
  return {
    client,
    objectsOf: (namespace) => caches.flatMap((cache) => cache.byIndex('history', namespace)),
    eventsAbout: ({ metadata }) => eventCache.byIndex('subject', metadata.uid ?? ''),
  };
}

function historyOf({ metadata }: KubeObject): readonly string[] {
  return [metadata.namespace ?? metadata.labels?.[historyLabel] ?? metadata.name];
}

/**
 * Starts the simulated nodes. They have enough capacity for the pods of all histories, so that no history affects
 * another.
 */
async function addNodes(t: Teardown, client: ApiClient): Promise<void> {
  const size = { cpu: '10000', maxPods: 10_000, leaseDurationSeconds: 3600 };
  const simulated = startSimulatedNodes({ client, count: nodeNames.length, zones: ['a', 'b'], ...size });
  t.teardown(() => simulated.close());
  await simulated.ready;
  const resource = client.resource(nodes);
  const areReady = async (): Promise<boolean> =>
    (await resource.list()).items.every(({ spec }) => !spec.taints?.length);
  await until('the nodes have lost their not-ready taints', areReady, { pauseMs: 300 });
  const body = { spec: { taints: [taint] } };
  await resource.patch({ name: nodeNames[3] }, { type: 'application/merge-patch+json', body });
}
