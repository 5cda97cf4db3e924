/**
 * The fixture of the tenant tests: a cluster of two machines, one with the sandbox runtime and one with containerd.
 * Each tenant is a user with the role `edit` in a namespace that enforces Pod Security `baseline`.
 */
import { type Pod, pods } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import { busyboxImage } from '../../../support/hosts/containers.ts';
import type { Hosts } from '../../../support/hosts/hosts.ts';
import { type Machine, adminClient, printedJoinString, startMachine } from '../../machines/machines.ts';
import { type Kubectl, kubectlOn } from '../../machines/web-workload.ts';

export interface PodOptions {
  /** The machine that runs the pod. */
  readonly on: Machine;
  /** Fields of the pod's only container. Default: BusyBox, which serves the pod's name over HTTP on port 8080. */
  readonly container?: object;
  /** Further fields of the pod's spec. */
  readonly spec?: object;
}

export interface Tenant {
  /** The name of both the tenant's namespace and the tenant's user. */
  readonly name: string;
  /** kubectl with the tenant's rights, in the tenant's namespace. */
  readonly kubectl: Kubectl;
  /** kubectl with the administrator's rights, in the tenant's namespace. */
  readonly admin: Kubectl;
  /** Creates a pod with the label `app: NAME` as the tenant, and resolves when it is Ready. */
  readonly startPod: (name: string, options: PodOptions) => Promise<Pod>;
}

export interface TenantCluster {
  readonly hosts: Hosts;
  /** The node `a`, which runs its pods in the sandbox. */
  readonly server: Machine;
  /** The node `w`, which runs its pods on containerd. */
  readonly worker: Machine;
  /** An API client with administrator credentials. */
  readonly api: ApiClient;
  /** Creates a tenant: a namespace, and a user with the role `edit` in it. */
  addTenant(name: string): Promise<Tenant>;
}

/** Starts the server and the worker with default flags, apart from the worker's runtime. Both have {@link busyboxImage}. */
export async function startTenantCluster(hosts: Hosts): Promise<TenantCluster> {
  const [a, w] = await Promise.all([hosts.add('a'), hosts.add('w')]);
  const server = startMachine(a, 'init');
  const [joinString] = await Promise.all([printedJoinString(server), hosts.startContainerd(w)]);
  const worker = startMachine(w, 'join', joinString, '--runtime=containerd');
  await Promise.all([server.ready(), worker.ready()]);
  await a.sh('flotilla image load "$1"', await hosts.busyboxArchive());
  const api = await adminClient(hosts, server);
  return { hosts, server, worker, api, addTenant: (name) => addTenant(name, server, api) };
}

async function addTenant(name: string, { host }: Machine, api: ApiClient): Promise<Tenant> {
  const admin = kubectlOn(host, name);
  const kubectl = kubectlOn(host, name, `--as=${name}`);
  const rbac = 'rbac.authorization.k8s.io';
  await admin.apply(
    {
      apiVersion: 'v1',
      kind: 'Namespace',
      metadata: { name, labels: { 'pod-security.kubernetes.io/enforce': 'baseline' } },
    },
    {
      apiVersion: `${rbac}/v1`,
      kind: 'RoleBinding',
      metadata: { name: 'tenant' },
      roleRef: { apiGroup: rbac, kind: 'ClusterRole', name: 'edit' },
      subjects: [{ apiGroup: rbac, kind: 'User', name }],
    },
  );

  async function startPod(podName: string, options: PodOptions): Promise<Pod> {
    await kubectl.apply(podManifest(podName, options));
    const read = (): Promise<Pod> => api.resource(pods).get({ namespace: name, name: podName });
    const isReady = ({ status }: Pod): boolean =>
      status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'True') ?? false;
    await until(`the pod ${name}/${podName} is Ready`, async () => isReady(await read()), { pauseMs: 200 });
    return read();
  }
  return { name, kubectl, admin, startPod };
}

function podManifest(name: string, { on, container, spec }: PodOptions): object {
  const command = ['sh', '-c', `echo ${name} >/tmp/index.html; exec httpd -f -p 8080 -h /tmp`];
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name, labels: { app: name } },
    spec: {
      nodeName: on.host.name,
      terminationGracePeriodSeconds: 0,
      containers: [{ name: 'main', image: busyboxImage, command, ...container }],
      ...spec,
    },
  };
}
