/**
 * Tests `addressHolder`, which classifies an IP address by who it belongs to, from the point of view of one namespace.
 */
import t from 'tap';
import { type Node, type Pod, type Service, addressHolder, parseAllowList } from '@flotilla/api';

const pod = (namespace: string, podIP: string, status: Pod['status'] = {}): Pod => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: podIP, namespace },
  spec: { containers: [] },
  status: { podIP, ...status },
});
const service = (namespace: string, spec: Service['spec'], status: Service['status'] = {}): Service => ({
  apiVersion: 'v1',
  kind: 'Service',
  metadata: { name: 'web', namespace },
  spec: { selector: { app: 'web' }, ...spec },
  status,
});
const node: Node = {
  apiVersion: 'v1',
  kind: 'Node',
  metadata: { name: 'a' },
  spec: { podCIDRs: ['10.244.0.0/24', 'fd00:244::/64'] },
  status: { addresses: [{ type: 'InternalIP', address: '192.0.2.11' }] },
};

t.test(
  'addressHolder attributes to a namespace only the IP addresses of its running pods and of its Services that have a selector',
  (t) => {
    const cluster = {
      nodes: [node],
      allowList: parseAllowList({ data: { victim: '203.0.113.0/24' } }),
      ranges: ['10.96.0.0/12'],
      pods: [
        pod('tenant', '10.244.0.2'),
        pod('victim', '10.244.0.3'),
        pod('tenant', '10.244.0.3', { phase: 'Succeeded' }),
        pod('tenant', '10.244.0.4', { conditions: [{ type: 'PodReadyToStartContainers', status: 'False' }] }),
        pod('victim', '172.30.0.5'),
        pod('victim', '192.0.2.11'),
      ],
      services: [
        service('tenant', { clusterIP: '10.96.0.2', externalIPs: ['10.244.0.3', '203.0.113.9'] }),
        service('tenant', { clusterIP: '10.96.0.3', selector: {} }),
        service('victim', { clusterIP: '10.96.0.5', externalIPs: ['203.0.113.5'] }),
        service('victim', { clusterIP: '10.96.0.4' }, { loadBalancer: { ingress: [{ ip: '198.51.100.7' }] } }),
      ],
    };
    const cases = [
      ['10.244.0.2', 'namespace', 'its pod'],
      ['10.96.0.2', 'namespace', 'its Service'],
      ['10.244.0.3', 'cluster', 'the pod that took over the address of its finished pod'],
      ['10.244.0.4', 'cluster', 'the last address of its pod without a sandbox'],
      ['172.30.0.5', 'cluster', 'a pod outside of the known ranges'],
      ['fd00:244::9', 'cluster', 'a pod address that no object shows yet'],
      ['10.96.0.3', 'cluster', 'its Service without a selector'],
      ['10.96.0.4', 'cluster', 'a Service of another namespace'],
      ['10.96.9.9', 'cluster', 'an unused Service address'],
      ['192.0.2.11', 'machine', 'a node'],
      ['198.51.100.7', 'machine', 'a load balancer'],
      ['203.0.113.5', 'machine', 'an external IP that an administrator has allowed'],
      ['203.0.113.9', 'outside', 'an outside host that a Service names as an external IP without that'],
    ] as const;
    for (const [address, holder, what] of cases) t.equal(addressHolder(address, 'tenant', cluster), holder, what);
    t.equal(addressHolder('10.244.0.2', undefined, cluster), 'cluster', 'nothing is owned without a namespace');
    t.end();
  },
);
