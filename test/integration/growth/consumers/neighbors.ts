/**
 * The small objects of the component growth tests: the "neighbors" that always exist next to the large object, and the
 * base objects from which large objects are grown. They refer to each other so that a large object has an effect: a
 * Service selects pods, an Ingress has a backend, and a pod has a node. The neighbors are named `v0` because that is
 * the first name that the shape generator produces.
 */
import { type Kind, applyMergePatch } from '@flotilla/api';
import { controllerName } from '@flotilla/ingress';
import { testCertificates } from '@flotilla/oci/test/support/certificates';
import { smallObject } from '../grow-object.ts';

/** An object as a client sends it. */
export interface Sent {
  readonly apiVersion: string;
  readonly kind: string;
  readonly metadata: { readonly name: string };
}

export const nodeName = 'node';
export const nodeAddress = '192.0.2.1';
export const labels = { app: 'x' };
export const container = { name: 'c0', image: 'none', resources: { requests: { cpu: '1m' } } };
export const template = { metadata: { labels }, spec: { containers: [container] } };
const ready = [{ type: 'Ready', status: 'True' }];

/**
 * Builds an object in the namespace `default`. `type` is `APIVERSION KIND`. `fields` is applied as a merge patch, so it
 * can also add metadata.
 */
export function sent(type: string, name: string, fields: object = {}): Sent {
  const [apiVersion = '', kind = ''] = type.split(' ');
  return applyMergePatch({ apiVersion, kind, metadata: { namespace: 'default', name } }, fields) as Sent;
}

const clusterScoped = { metadata: { namespace: null } };

export function pendingPod(name: string, fields: object = {}): Sent {
  const ownerReferences = [{ apiVersion: 'example.com/v1', kind: 'Owner', name: 'v0', uid: 'v0', controller: true }];
  const pod = sent('v1 Pod', name, { metadata: { labels, ownerReferences }, spec: template.spec });
  return applyMergePatch(pod, fields) as Sent;
}

export function runningPod(name: string, number: number, fields: object = {}): Sent {
  const podIP = `10.244.${number >> 7}.${(number & 127) + 2}`;
  const status = { phase: 'Running', podIP, podIPs: [{ ip: podIP }], conditions: ready };
  return applyMergePatch(pendingPod(name, { spec: { nodeName }, status }), fields) as Sent;
}

export function service(name: string, clusterIP: string, fields: object = {}): Sent {
  const spec = { selector: labels, clusterIP, clusterIPs: [clusterIP], ports: [{ name: 'p0', port: 80 }] };
  return applyMergePatch(sent('v1 Service', name, { spec }), fields) as Sent;
}

export function slice(serviceName: string, fields: object = {}): Sent {
  return sent('discovery.k8s.io/v1 EndpointSlice', serviceName, {
    metadata: { labels: { 'kubernetes.io/service-name': serviceName } },
    addressType: 'IPv4',
    ports: [{ name: 'p0', port: 80 }],
    endpoints: [{ addresses: ['10.244.0.2'], nodeName }],
    ...fields,
  });
}

export function ingress(name: string, fields: object = {}): Sent {
  const paths = [{ path: '/', pathType: 'Prefix', backend: { service: { name: 'v0', port: { number: 80 } } } }];
  const spec = { rules: [{ host: 'v0.example.com', http: { paths } }] };
  return applyMergePatch(sent('networking.k8s.io/v1 Ingress', name, { spec }), fields) as Sent;
}

export function stackService(name: string, spec: object = {}): Sent {
  const base = sent('compose.flotilla.dev/v1alpha1 StackService', name, { spec: { task: { image: 'none' } } });
  return applyMergePatch(base, { spec }) as Sent;
}

export function autoscaler(name: string, spec: object = {}): Sent {
  const scaleTargetRef = { apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'scaled' };
  return sent('autoscaling/v2 HorizontalPodAutoscaler', name, { spec: { scaleTargetRef, maxReplicas: 2, ...spec } });
}

const feed = { apiVersion: 'v1', kind: 'ConfigMap', namespace: 'default', name: 'v0' };
const chart = { repo: 'https://example.com', chart: 'v0', targetNamespace: 'default' };
const clusterId = '00000000-0000-4000-8000-000000000000';
const verticalAutoscaler = { spec: { targetRef: { kind: 'Owner', name: 'v0' } } };
const subscription = { spec: { feeds: [feed], subscribers: [{ clusterAffinity: {} }] } };
const manifest = {
  metadata: { namespace: 'clusternet-reserved' },
  template: { apiVersion: 'v1', kind: 'ConfigMap', metadata: { namespace: 'default', name: 'v0' } },
};

export async function createNeighbors(): Promise<readonly Sent[]> {
  const { cert, key } = (await testCertificates()).server;
  const allocatable = { cpu: '1000', memory: '1Ti', pods: '110' };
  const selector = { matchLabels: labels };
  const scaled = { app: 'scaled' };
  return [
    sent('v1 Namespace', 'default', clusterScoped),
    sent('v1 Node', nodeName, {
      metadata: { namespace: null, labels: { 'kubernetes.io/hostname': nodeName } },
      spec: { podCIDRs: ['10.244.0.0/16'] },
      status: { allocatable, conditions: ready, addresses: [{ type: 'InternalIP', address: nodeAddress }] },
    }),
    runningPod('v0', 0),
    pendingPod('pending'),
    service('v0', '10.96.0.10'),
    slice('v0'),
    slice('grown', { metadata: { name: 'of-grown', labels: { 'kubernetes.io/service-name': 'grown' } } }),
    ingress('v0', { spec: { tls: [{ hosts: ['v0.example.com'], secretName: 'v0' }] } }),
    sent('networking.k8s.io/v1 IngressClass', 'v0', {
      metadata: { namespace: null, annotations: { 'ingressclass.kubernetes.io/is-default-class': 'true' } },
      spec: { controller: controllerName },
    }),
    sent('networking.k8s.io/v1 NetworkPolicy', 'v0', {
      spec: { podSelector: {}, ingress: [{ from: [{ podSelector: selector }] }] },
    }),
    sent('v1 ConfigMap', 'v0', { data: { k0: 'v' } }),
    sent('v1 Secret', 'v0', { type: 'kubernetes.io/tls', stringData: { 'tls.crt': cert, 'tls.key': key } }),
    sent('v1 ResourceQuota', 'v0', { spec: { hard: { 'count/pods': '100', 'requests.cpu': '1', services: '10' } } }),
    sent('v1 LimitRange', 'v0', { spec: { limits: [{ type: 'Pod', max: { cpu: '1000' } }] } }),
    sent('policy/v1 PodDisruptionBudget', 'v0', { spec: { selector, minAvailable: 1 } }),
    sent('apps/v1 ReplicaSet', 'scaled', {
      spec: { selector: { matchLabels: scaled }, template: { ...template, metadata: { labels: scaled } } },
    }),
    stackService('stack'),
    sent('autoscaling.k8s.io/v1 VerticalPodAutoscaler', 'v0', verticalAutoscaler),
    sent('clusters.clusternet.io/v1beta1 ManagedCluster', 'v0', {
      metadata: { namespace: 'child' },
      spec: { clusterId },
    }),
    sent('apps.clusternet.io/v1alpha1 Manifest', 'v0', manifest),
    sent('apps.clusternet.io/v1alpha1 Subscription', 'v0', subscription),
  ];
}

/** The fields that an object of each add-on kind needs in order to be valid, by kind. */
const customFields: Readonly<Record<string, object>> = {
  VerticalPodAutoscaler: verticalAutoscaler,
  Subscription: subscription,
  Manifest: manifest,
  ManagedCluster: { spec: { clusterId } },
  ClusterRegistrationRequest: { spec: { clusterId, clusterName: 'grown' } },
  Base: { spec: { feeds: [feed] } },
  Description: { spec: { deployer: 'Generic', feed, raw: ['e30='] } },
  HelmChart: { spec: chart },
  HelmRelease: { spec: chart },
  Localization: { metadata: { namespace: 'child' }, spec: { feed } },
  Globalization: { spec: { feed } },
};

/** Returns the small valid object, named `grown`, from which the large test objects of a kind are built. */
export function smallBaseObject(kind: Kind, { takesPendingPods = false }): object {
  const special: Readonly<Record<string, () => Sent>> = {
    Pod: () => (takesPendingPods ? pendingPod('grown') : runningPod('grown', 1)),
    Service: () => service('grown', '10.96.0.11'),
    EndpointSlice: () => slice('v0', { metadata: { name: 'grown', labels: { 'kubernetes.io/service-name': 'v0' } } }),
    Ingress: () => ingress('grown'),
    HorizontalPodAutoscaler: () => autoscaler('grown'),
    StackService: () => stackService('grown'),
  };
  const base = special[kind.kind]?.() ?? applyMergePatch(smallObject(kind), customFields[kind.kind] ?? {});
  return { ...(base as Sent), apiVersion: kind.apiVersion };
}
