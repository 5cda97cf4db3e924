/** Steps that deploy, update, check and remove `workload.yaml` in a mixed cluster. Each check polls until it passes. */
import {
  type KubeObject,
  type Pod,
  configMaps,
  controllerRevisions,
  daemonSets,
  deployments,
  endpointSlices,
  events,
  ingresses,
  jobs,
  namespaces,
  persistentVolumes,
  podDisruptionBudgets,
  pods,
  resourceQuotas,
  serviceCidrs,
  services,
  statefulSets,
} from '@flotilla/api';
import { type ResourceType, unlessNotFound } from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { type MixedCluster, listDaemons, repositoryFile } from './cluster.ts';
import { exec } from './streams.ts';

export const namespace = 'shop';

export const boats: ResourceType<KubeObject & { readonly spec: { readonly masts?: number } }> = {
  group: 'example.test',
  version: 'v1',
  kind: 'Boat',
  plural: 'boats',
  namespaced: true,
};

/**
 * Returns polling checks for a test. Each fails immediately if a cluster component has exited. If it times out, its
 * error shows the last value that it saw.
 */
export function createChecks(t: Test, cluster: MixedCluster) {
  async function sees<T>(what: string, look: () => Promise<T>, holds: (seen: T) => boolean): Promise<T> {
    let last: { readonly seen: T } | undefined;
    let problem = '';
    const attempt = async (): Promise<boolean> => {
      const [name, daemon] = listDaemons(cluster).find(([, one]) => one.hasExited()) ?? [];
      if (daemon) throw new Error(`${name} has exited:\n${daemon.output().slice(-4000)}`);
      last = await look().then(
        (seen) => ({ seen }),
        (error: unknown) => void (problem = errorMessageOf(error)),
      );
      return last !== undefined && holds(last.seen);
    };
    await until(what, attempt, { pauseMs: 500 }).catch((error: unknown) => {
      throw new Error(`${errorMessageOf(error)}: ${last ? JSON.stringify(last.seen) : problem}`);
    });
    t.comment(what);
    return last?.seen as T;
  }
  const { api } = cluster.plane;
  const read = <T extends KubeObject>(type: ResourceType<T>, name: string) =>
    api.resource(type).get({ namespace, name });
  return {
    sees,
    gives: (what: string, look: () => Promise<unknown>, wanted: unknown) => sees(what, look, (seen) => seen === wanted),
    has: <T extends KubeObject>(what: string, type: ResourceType<T>, name: string, holds: (object: T) => boolean) =>
      sees(what, () => read(type, name), holds),
    isGone: (what: string, type: ResourceType, name: string) =>
      sees(
        what,
        () => unlessNotFound(read(type, name)),
        (object) => object === undefined,
      ),
  };
}

export async function listWorkloadPods({ plane }: MixedCluster, app: string): Promise<readonly Pod[]> {
  return (await plane.api.resource(pods).list({ namespace, labelSelector: `app=${app}` })).items;
}

export async function deploy(t: Test, cluster: MixedCluster): Promise<void> {
  const { sees, has } = createChecks(t, cluster);
  const { api } = cluster.plane;
  await cluster.worker.host.sh('mkdir -p /var/lib/disk');
  await cluster.sh('kubectl apply -f "$1"', repositoryFile('test/differential/swap/workload.yaml'));
  await has('the Deployment is available', deployments, 'web', ({ status }) => status?.availableReplicas === 1);
  await has('the Job succeeds', jobs, 'once', ({ status }) => status?.completionTime !== undefined);
  await has('the StatefulSet has its volume', statefulSets, 'db', ({ status }) => status?.readyReplicas === 1);
  await has('the DaemonSet is ready', daemonSets, 'agent', ({ status }) => status?.numberReady === 1);
  await has('the budget is counted', podDisruptionBudgets, 'web', ({ status }) => status?.disruptionsAllowed === 1);
  await has('the quota is counted', resourceQuotas, 'few', (q) => q.status?.used?.['count/deployments.apps'] === '1');
  await sees(
    'scheduler, controllers and kubelet record events',
    async () => (await api.resource(events).list({ namespace })).items.map(({ reason }) => reason),
    (reasons) => ['Scheduled', 'SuccessfulCreate', 'Started'].every((reason) => reasons.includes(reason)),
  );
  const boat = { apiVersion: 'example.test/v1', kind: 'Boat', metadata: { namespace, name: 'ship' }, spec: {} };
  const { metadata, spec } = await sees('the CRD is served', () => api.resource(boats).create(boat), Boolean);
  t.equal(spec.masts, 1, 'a custom resource gets its default');
  const ownerReferences = [{ apiVersion: boat.apiVersion, kind: boat.kind, name: 'ship', uid: metadata.uid ?? '' }];
  await api
    .resource(configMaps)
    .create({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { namespace, name: 'cargo', ownerReferences } });
}

export async function addServiceCidr(t: Test, cluster: MixedCluster): Promise<void> {
  const ranges = cluster.plane.api.resource(serviceCidrs);
  const [metadata, spec] = [{ name: 'more' }, { cidrs: ['10.200.0.0/24'] }];
  await ranges.create({ apiVersion: 'networking.k8s.io/v1', kind: 'ServiceCIDR', metadata, spec });
  const readiness = async () => (await ranges.get(metadata)).status?.conditions?.[0]?.status;
  await createChecks(t, cluster).gives('a new ServiceCIDR becomes Ready', readiness, 'True');
}

/**
 * Rolls the Deployment `web` by changing an environment variable, and waits until its Service points at the new pod.
 */
export async function roll(t: Test, cluster: MixedCluster, round: string): Promise<void> {
  const { sees } = createChecks(t, cluster);
  const { api } = cluster.plane;
  await cluster.sh('kubectl -n shop set env deployment/web ROUND="$1"', round);
  const [pod] = await sees(
    'the Deployment rolls',
    () => listWorkloadPods(cluster, 'web'),
    (all) => all.length === 1 && all[0]?.spec.containers[0]?.env?.some(({ value }) => value === round) === true,
  );
  await sees(
    'the Service has the new pod',
    () => api.resource(endpointSlices).list({ namespace, labelSelector: 'kubernetes.io/service-name=web' }),
    ({ items }) =>
      items
        .flatMap(({ endpoints }) => endpoints)
        .map(({ targetRef, conditions }) => conditions?.ready === true && targetRef?.name)
        .join() === pod?.metadata.name,
  );
}

export async function checkTraffic(t: Test, cluster: MixedCluster): Promise<void> {
  const { gives, has } = createChecks(t, cluster);
  const { cell, plane, worker, sh } = cluster;
  const { clusterIP } = (await plane.api.resource(services).get({ namespace, name: 'web' })).spec;
  const { address } = worker.host;
  const curl = 'curl --silent --show-error --max-time 10';
  const inPod = async (script: string) => (await exec(cluster, 'db-0', script)).stdout;
  await gives('the cluster IP answers the node', () => worker.host.sh(`${curl} ${clusterIP}`), 'hello');
  await gives('the cluster IP answers a pod', () => inPod(`timeout 10 wget -qO- ${clusterIP}`), 'hello');
  await gives('the node port answers', () => sh(`${curl} ${address}:30080`), 'hello');
  const healthz = `${curl} --cacert /etc/kubernetes/pki/ca.crt https://10.96.0.1/healthz`;
  await gives('the Service kubernetes answers', () => worker.host.sh(healthz), 'ok');
  const viaProxy = '/api/v1/namespaces/shop/services/web:http/proxy/';
  await gives('the API server proxies to a Service', () => sh(`kubectl get --raw ${viaProxy}`), 'hello');
  if (cell.dns) await gives('a pod finds the Service by name', () => inPod('timeout 10 wget -qO- web'), 'hello');
  if (cell.ingress) {
    await gives('the Ingress answers', () => sh(`${curl} -H Host:web.example.test ${address}`), 'hello');
    await has(
      'it has an address',
      ingresses,
      'web',
      ({ status }) => status?.loadBalancer?.ingress?.[0]?.ip === address,
    );
  }
  const token = await inPod('cat /var/run/secrets/kubernetes.io/serviceaccount/token');
  const whoami = `kubectl --kubeconfig /dev/null --server https://127.0.0.1:6443 --token "$1" \
    --certificate-authority /etc/kubernetes/pki/ca.crt auth whoami`;
  t.match(await sh(whoami, token), 'system:serviceaccount:shop:default', "the pod's token is accepted");
  await gives('the volume has the file', () => worker.host.sh('cat /var/lib/disk/file'), 'kept');
}

export async function checkRevisions(t: Test, { plane }: MixedCluster): Promise<void> {
  const { items } = await plane.api.resource(controllerRevisions).list({ namespace });
  const owners = items.map(({ metadata }) => metadata.ownerReferences?.[0]?.name);
  t.same(owners, ['agent', 'db'], 'the DaemonSet and the StatefulSet with && have one revision each');
}

export async function remove(t: Test, cluster: MixedCluster): Promise<void> {
  const { has, isGone } = createChecks(t, cluster);
  const { api } = cluster.plane;
  await api.resource(boats).delete({ namespace, name: 'ship' });
  await api.resource(deployments).delete({ namespace, name: 'web' }, { propagationPolicy: 'Foreground' });
  await isGone('the Deployment is deleted in the foreground', deployments, 'web');
  t.same(await listWorkloadPods(cluster, 'web'), []);
  await isGone('the garbage of a custom resource is collected', configMaps, 'cargo');
  await api.resource(namespaces).delete({ name: namespace });
  await isGone('the namespace is deleted', namespaces, namespace);
  await has('the volume is released', persistentVolumes, 'disk', ({ status }) => status?.phase === 'Released');
}
