/**
 * Lets nodes rotate their certificates. The controller manager approves a kubelet's client certificate, given the role
 * that is bound here. Kubernetes never approves a serving certificate, because a node could ask for another node's
 * address; the spec has the nodes' addresses, so this component can.
 */
import {
  type CertificateSigningRequest,
  certificateSigningRequests,
  clusterRoleBindings,
  requestedCertificate,
} from '@flotilla/api';
import { createInformer, createWorkQueue, keyOf, runWorkers } from '@flotilla/api-client';
import { createTaskGroup, endAll, ipNumber } from '@flotilla/base';
import { type Component, adminApi } from '@flotilla/cluster';
import { type WantedObject, keepObjects } from '@flotilla/cluster/objects';

export interface CsrApproverOptions {
  readonly nodes: readonly { readonly name: string; readonly addresses: readonly string[] }[];
}

const apiGroup = 'rbac.authorization.k8s.io';
const rotationRole = 'system:certificates.k8s.io:certificatesigningrequests:selfnodeclient';
/** The same binding as kubeadm's. */
const clientRotation: WantedObject = {
  type: clusterRoleBindings,
  object: {
    metadata: { name: 'flotilla:node-certificate-rotation' },
    roleRef: { apiGroup, kind: 'ClusterRole', name: rotationRole },
    subjects: [{ apiGroup, kind: 'Group', name: 'system:nodes' }],
  },
};

export const csrApprover: Component<CsrApproverOptions> = {
  async start({ nodes }, context) {
    const [client, logger, clock] = [adminApi(context), context.logger(), context.clock];
    const binding = await keepObjects([clientRotation], context);
    const group = createTaskGroup();
    const queue = createWorkQueue({ clock });
    const informer = createInformer(client, certificateSigningRequests, { clock, logger });
    const enqueue = (request: CertificateSigningRequest): void => {
      if (isApprovable(request, nodes)) queue.add(keyOf(request));
    };
    informer.onChange({ added: enqueue, updated: (_, request) => enqueue(request) });
    informer.start(group);
    const reconcile = async (key: string, signal: AbortSignal): Promise<void> => {
      const request = informer.get(key);
      if (!request || !isApprovable(request, nodes)) return;
      const message = 'The requested addresses belong to the node.';
      const conditions = [{ type: 'Approved', status: 'True', reason: 'KnownNode', message }];
      const approved = { ...request, status: { ...request.status, conditions } };
      const { name } = request.metadata;
      await client.resource(certificateSigningRequests).subresource('approval').update({ name }, approved, { signal });
    };
    group.run('CSR approver', (signal) => runWorkers(queue, { workers: 1, reconcile, signal, logger }));
    return { close: () => endAll([() => queue.close(), () => group.close(), () => binding.close()]) };
  },
};

/** True for a pending request of a node for a serving certificate with only its own names. The signer checks the rest. */
function isApprovable({ spec, status }: CertificateSigningRequest, nodes: CsrApproverOptions['nodes']): boolean {
  if (spec.signerName !== 'kubernetes.io/kubelet-serving' || (status?.conditions ?? []).length > 0) return false;
  const asked = requestedCertificate(spec.request);
  const node = nodes.find(({ name }) => spec.username === `system:node:${name}`);
  if (!asked || !node || asked.commonName !== spec.username) return false;
  // An IPv6 address has several spellings.
  const own = new Set(node.addresses.map(ipNumber));
  return asked.dnsNames.every((name) => name === node.name) && asked.ipAddresses.every((ip) => own.has(ipNumber(ip)));
}
