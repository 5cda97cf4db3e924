/**
 * Regression cases: objects that once made a component do superlinear work. The generator of large objects does not
 * build them, because they need specific values or objects of several kinds.
 */
import type { Consumer } from './bench.ts';
import { capacity, compose, controllers, scheduler } from './control-plane.ts';
import {
  type Sent,
  autoscaler,
  container,
  ingress,
  labels,
  nodeAddress,
  nodeName,
  pendingPod,
  runningPod,
  sent,
  service,
  slice,
  stackService,
  template,
} from './neighbors.ts';
import * as agent from './node-agent.ts';

export interface FoundCase {
  readonly title: string;
  readonly consumer: Consumer;
  /** The number of items (N) in the first comparison of N with 8 N items. */
  readonly size: number;
  objectsAt(size: number): readonly Sent[];
  /** Returns the number of client requests to send at a given size. See `Scenario.requests`. */
  readonly requestsAt?: (size: number) => number;
  readonly stayMs?: number;
}

export const many = <T>(count: number, item: (index: number) => T): T[] =>
  Array.from({ length: count }, (_, index) => item(index));
const manyLabels = (count: number) => Object.fromEntries(many(count, (i) => [`k${i}`, 'v']));
const manyPorts = (count: number) => many(count, (i) => ({ name: `p${i}`, port: i + 1 }));
const manyContainers = (count: number) => many(count, (i) => ({ ...container, name: `c${i}` }));
const manyEndpoints = (count: number) => many(count, (i) => ({ addresses: [`10.244.${i >> 7}.${(i & 127) + 2}`] }));
const containerWith = (fields: object) => ({ containers: [{ ...container, ...fields }] });
const selector = { matchLabels: labels };

const hostPorts = (count: number, first: number) =>
  containerWith({ ports: many(count, (i) => ({ containerPort: 80, hostPort: first + i })) });
const disks = (count: number, prefix: string) => ({
  volumes: many(count, (i) => ({ name: `v${i}`, gcePersistentDisk: { pdName: `${prefix}${i}` } })),
});

function balancer(name: string, ports: readonly { readonly port: number }[], spec: object = {}): Sent {
  const listed = ports.map(({ port }) => ({ port, protocol: 'TCP' }));
  return service(name, '10.96.0.11', {
    spec: { type: 'LoadBalancer', allocateLoadBalancerNodePorts: false, ports, ...spec },
    status: { loadBalancer: { ingress: [{ ip: nodeAddress, ipMode: 'Proxy', ports: listed }] } },
  });
}

export function indexedJob(spec: object, podSpec: object = {}): Sent {
  const pod = { spec: { ...template.spec, restartPolicy: 'Never', ...podSpec } };
  return sent('batch/v1 Job', 'grown', { spec: { completionMode: 'Indexed', template: pod, ...spec } });
}

export const retention = { containerId: 'c', volumesId: 'v' };

/**
 * Cases in which two collections grow together, so that a nested loop over both would be quadratic. The component's
 * work must grow only linearly with the size.
 */
export const productCases: readonly FoundCase[] = [
  {
    title: 'spread constraints and a node selector',
    consumer: scheduler,
    size: 100,
    objectsAt(size) {
      const constraint = {
        maxSkew: 1,
        whenUnsatisfiable: 'DoNotSchedule',
        labelSelector: selector,
        nodeTaintsPolicy: 'Honor',
      };
      const topologySpreadConstraints = many(size, (i) => ({ ...constraint, topologyKey: `k${i}` }));
      return [pendingPod('grown', { spec: { topologySpreadConstraints, nodeSelector: manyLabels(size) } })];
    },
  },
  {
    title: 'a node selector and affinity terms that no node matches',
    consumer: scheduler,
    size: 300,
    objectsAt(size) {
      const nodeSelectorTerms = many(size, (i) => ({ matchExpressions: [{ key: `e${i}`, operator: 'Exists' }] }));
      const affinity = { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms } } };
      return [pendingPod('grown', { spec: { affinity, nodeSelector: manyLabels(size) } })];
    },
  },
  {
    title: 'the host ports of two pods',
    consumer: scheduler,
    size: 1000,
    objectsAt: (size) => [
      runningPod('twin', 1, { spec: hostPorts(size, 1) }),
      pendingPod('grown', { spec: hostPorts(size, 30_000) }),
    ],
  },
  {
    title: 'the disks of two pods',
    consumer: scheduler,
    size: 600,
    objectsAt: (size) => [
      runningPod('twin', 1, { spec: disks(size, 'a') }),
      pendingPod('grown', { spec: disks(size, 'b') }),
    ],
  },
  {
    title: 'the owner references of an object that changes',
    consumer: controllers,
    size: 1000,
    objectsAt(size) {
      const ownerReferences = many(size, (i) => ({
        apiVersion: 'example.com/v1',
        kind: 'Owner',
        name: 'v',
        uid: `owner-${1e6 + i}`,
      }));
      return [sent('v1 ConfigMap', 'grown', { metadata: { ownerReferences } })];
    },
  },
  {
    title: 'named target ports and the ports of a pod',
    consumer: controllers,
    size: 150,
    objectsAt: (size) => [
      runningPod('grown', 1, {
        spec: containerWith({ ports: many(size, (i) => ({ name: `p${i}`, containerPort: i + 1 })) }),
      }),
      service('grown', '10.96.0.11', {
        spec: { ports: manyPorts(size).map((port) => ({ ...port, targetPort: port.name })) },
      }),
    ],
  },
  {
    title: 'the ports of two load balancers',
    consumer: controllers,
    size: 50,
    objectsAt: (size) => [
      balancer('grown', manyPorts(2 * size).slice(0, size)),
      balancer('twin', manyPorts(2 * size).slice(size)),
    ],
  },
  {
    title: "a StatefulSet's claim templates and its selector",
    consumer: controllers,
    size: 150,
    objectsAt(size) {
      const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1' } } };
      const spec = {
        selector: { matchLabels: manyLabels(size) },
        template: { ...template, metadata: { labels: manyLabels(size) } },
        volumeClaimTemplates: many(size, (i) => ({ metadata: { name: `v${i}` }, spec: claim })),
      };
      return [sent('apps/v1 StatefulSet', 'grown', { spec })];
    },
  },
  {
    title: "an autoscaler's metrics and the containers of its pods",
    consumer: controllers,
    size: 150,
    objectsAt(size) {
      const target = { type: 'Utilization', averageUtilization: 50 };
      const metrics = many(size, (i) => ({
        type: 'ContainerResource',
        containerResource: { name: 'cpu', container: `c${i % 2}`, target },
      }));
      const pod = runningPod('grown', 1, {
        metadata: { labels: { app: 'scaled' } },
        spec: { containers: manyContainers(size) },
      });
      return [pod, autoscaler('grown', { metrics })];
    },
  },
  {
    title: 'the ports of a load balancer and its source ranges',
    consumer: agent.proxy,
    size: 50,
    objectsAt: (size) => [
      balancer('grown', manyPorts(size), {
        loadBalancerSourceRanges: many(size, (i) => `11.${i >> 7}.${(i & 127) * 2}.0/24`),
      }),
    ],
  },
  {
    title: 'the ports of a Service and the ports of its EndpointSlice',
    consumer: agent.proxy,
    size: 300,
    objectsAt: (size) => [balancer('grown', manyPorts(size)), slice('grown', { ports: manyPorts(size) })],
  },
  {
    title: 'the ports of a Service and its endpoints',
    consumer: agent.proxy,
    size: 100,
    objectsAt: (size) => [
      service('grown', '10.96.0.11', { spec: { ports: manyPorts(size) } }),
      slice('grown', { ports: manyPorts(size), endpoints: manyEndpoints(Math.min(size, 1000)) }),
    ],
  },
  {
    title: 'queries for a headless Service with many ports',
    consumer: agent.dns,
    size: 200,
    objectsAt: (size) => [
      service('grown', 'None', { spec: { ports: manyPorts(size) } }),
      slice('grown', { ports: manyPorts(size), endpoints: manyEndpoints(10) }),
    ],
    requestsAt: (size) => size / 40,
  },
  {
    title: "the hosts in an Ingress's rules and in its TLS section",
    consumer: agent.ingress,
    size: 1000,
    objectsAt(size) {
      const hosts = many(size, (i) => `v${1e6 + i}.example.com`);
      return [
        ingress('grown', {
          spec: { rules: hosts.map((host) => ({ host })), tls: hosts.map((host) => ({ hosts: [host] })) },
        }),
      ];
    },
  },
  {
    title: 'the keys of a ConfigMap and the variables that read it',
    consumer: agent.kubelet,
    size: 150,
    objectsAt(size) {
      const env = many(size, (i) => ({
        name: `V${i}`,
        valueFrom: { configMapKeyRef: { name: 'grown', key: `k${i}` } },
      }));
      return [
        sent('v1 ConfigMap', 'grown', { data: manyLabels(size) }),
        pendingPod('grown', { spec: { nodeName, ...containerWith({ env }) } }),
      ];
    },
  },
  {
    title: 'the host ports of two pods',
    consumer: agent.kubelet,
    size: 200,
    objectsAt: (size) => [
      runningPod('twin', 1, { spec: hostPorts(size, 1) }),
      runningPod('grown', 2, { spec: hostPorts(size, 30_000) }),
    ],
  },
  {
    title: 'the containers of a pod and their ports',
    consumer: agent.kubelet,
    size: 8,
    objectsAt(size) {
      const [first, ...others] = manyContainers(Math.min(size, 64));
      const ports = many(100 * size, (i) => ({ containerPort: i + 1 }));
      const volumeMounts = [{ name: 'v0', mountPath: '/v0', mountPropagation: 'Bidirectional' }];
      const rejected = { ...first, ports, volumeMounts, securityContext: { privileged: true } };
      return [runningPod('grown', 1, { spec: { containers: [rejected, ...others], volumes: [{ name: 'v0' }] } })];
    },
  },
  {
    title: 'the containers of a running pod and the containers of a pending pod',
    consumer: capacity,
    size: 8,
    stayMs: 16_000,
    objectsAt: (size) => [
      runningPod('twin', 1, { spec: { containers: manyContainers(size) } }),
      pendingPod('grown', { spec: { containers: manyContainers(10 * size) } }),
    ],
  },
  {
    title: 'the replicas and environment variables of a StackService that does not restart',
    consumer: compose,
    size: 25,
    objectsAt: (size) => [
      stackService('grown', {
        replicas: Math.min(size, 500),
        task: { restart: { condition: 'none' }, environment: manyLabels(size) },
      }),
    ],
  },
  {
    title: 'the anonymous volumes of a StackService',
    consumer: compose,
    size: 150,
    objectsAt: (size) => [
      stackService('grown', { task: { retention, mounts: many(size, (i) => ({ type: 'volume', target: `/v${i}` })) } }),
    ],
  },
];
