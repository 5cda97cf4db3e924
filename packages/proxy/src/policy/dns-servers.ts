/**
 * Most policies for egress allow DNS by naming the pods `k8s-app: kube-dns` of `kube-system`. The DNS servers of `flotilla up` are no pods,
 * so they count as such pods here.
 */
import type { EndpointSlice, Pod } from '@flotilla/api';

const namespace = 'kube-system';

/** Selects the slices of the cluster's DNS service. */
export const dnsSlices = { namespace, labelSelector: 'kubernetes.io/service-name=kube-dns' };

/** Returns a stand-in pod, without a node, for each endpoint that is not a pod. */
export function dnsServersAsPods(slices: readonly EndpointSlice[]): readonly Pod[] {
  return slices.flatMap(({ endpoints, ports }) => {
    const named = ports.map(({ name, protocol, port = 0 }) => ({ name, protocol, containerPort: port }));
    return endpoints
      .filter(({ targetRef }) => !targetRef)
      .map(({ addresses: [podIP] }) => ({
        apiVersion: 'v1',
        kind: 'Pod',
        metadata: { name: 'kube-dns', namespace, labels: { 'k8s-app': 'kube-dns' } },
        spec: { containers: [{ name: 'dns', ports: named }] },
        status: { podIP },
      }));
  });
}
