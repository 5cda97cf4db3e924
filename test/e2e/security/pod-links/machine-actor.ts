/**
 * A test program that runs the network code of one machine without a cluster: the kubelet's routes and firewall rules,
 * and the service proxy, against an in-memory API server. Its argument is a {@link MachineScene} as JSON. It prints its
 * warnings and errors, each problem that it reports, and `connected` when the pod network is up.
 */
import { type Node, type Pod, endpointSlices, networkPolicies, nodes, pods, services } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { type Logger, createTaskGroup, silentLogger, systemClock } from '@flotilla/base';
import { type PodRouteSettings, createPodRoutes } from '@flotilla/network';
import { startProxy } from '@flotilla/proxy';

export interface MachineScene {
  readonly settings: PodRouteSettings;
  readonly nodes: readonly Node[];
  /** The addresses of the machine's pods. */
  readonly podAddresses: readonly string[];
}

const scene = JSON.parse(process.argv[2] ?? '') as MachineScene;
const { settings } = scene;
const nodeName = 'own';
const print = (message: string, fields?: unknown): void => console.log(message, JSON.stringify(fields ?? null));
const logger: Logger = { ...silentLogger, warn: print, error: print };
const client = createMemoryServer().client();

for (const node of scene.nodes)
  await client.resource(nodes).updateStatus({ ...(await client.resource(nodes).create(node)), status: node.status });
for (const [i, podIP] of scene.podAddresses.entries()) {
  const metadata = { namespace: 'default', name: `pod-${i}` };
  const pod = await client.resource(pods).create({
    apiVersion: 'v1',
    kind: 'Pod',
    metadata,
    spec: { nodeName, containers: [{ name: 'main', image: 'none' }] },
  });
  await client.resource(pods).updateStatus({ ...pod, status: { phase: 'Running', podIP } });
}
const running: readonly Pod[] = (await client.resource(pods).list({})).items;

// The Service's endpoint is the VXLAN port of the last node. The NetworkPolicy selects no pod, and exists only so that
// the proxy creates its nftables table for policies.
const metadata = { namespace: 'default', name: 'tunnel' };
await client.resource(services).create({
  apiVersion: 'v1',
  kind: 'Service',
  metadata,
  spec: { type: 'NodePort', clusterIP: '10.96.0.9', ports: [{ protocol: 'UDP', port: 9, nodePort: 30009 }] },
});
await client.resource(endpointSlices).create({
  apiVersion: 'discovery.k8s.io/v1',
  kind: 'EndpointSlice',
  metadata: { ...metadata, labels: { 'kubernetes.io/service-name': metadata.name } },
  addressType: 'IPv4',
  ports: [{ name: '', protocol: 'UDP', port: 4789 }],
  endpoints: [{ addresses: [scene.nodes.at(-1)?.status?.addresses?.[0]?.address ?? ''], conditions: { ready: true } }],
});
await client.resource(networkPolicies).create({
  apiVersion: 'networking.k8s.io/v1',
  kind: 'NetworkPolicy',
  metadata,
  spec: { podSelector: { matchLabels: { app: 'none' } }, policyTypes: ['Ingress'] },
});

let lastProblem: string | undefined;
const routes = createPodRoutes({
  ...settings,
  client,
  pods: { list: () => running },
  changed: () => print(routes.problem() ?? 'connected'),
  onRepairProblem(problem) {
    if (problem !== lastProblem) print('kubelet problem', (lastProblem = problem));
  },
  clock: systemClock,
  logger,
});
const proxy = await startProxy({
  nodeName,
  client,
  mode: 'nftables',
  nodePortAddresses: [settings.nodeAddress],
  clusterRanges: settings.clusterRanges,
  onRulesProblem: (problem) => print('proxy problem', problem),
  logger,
});
await proxy.synced;
await routes.start(createTaskGroup());
