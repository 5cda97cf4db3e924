/**
 * Lets the nodes of a local cluster rotate their certificates. This component binds the role that makes the controller
 * manager approve kubelet client certificates, and it approves kubelet serving certificates itself. Kubernetes never
 * approves those automatically, because a node could request another node's address. Here that is safe, because the
 * cluster spec lists each node's addresses. The component also lets nodes list Nodes.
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
import { type WantedObject, grantClusterRole, groupSubject, keepObjects } from '@flotilla/cluster/objects';

export interface CsrApproverOptions {
  readonly nodes: readonly { readonly name: string; readonly addresses: readonly string[] }[];
}

const apiGroup = 'rbac.authorization.k8s.io';
const rotationRole = 'system:certificates.k8s.io:certificatesigningrequests:selfnodeclient';
/** The ClusterRoleBinding that lets nodes renew their own client certificates. kubeadm creates an equivalent one. */
const clientRotation: WantedObject = {
  type: clusterRoleBindings,
  object: {
    metadata: { name: 'flotilla:node-certificate-rotation' },
    roleRef: { apiGroup, kind: 'ClusterRole', name: rotationRole },
    subjects: [{ apiGroup, kind: 'Group', name: 'system:nodes' }],
  },
};
/** A kubelet needs the other nodes' addresses to keep tenants' probes and image pulls away from them. */
const nodeList = grantClusterRole('flotilla:node-addresses', groupSubject('system:nodes'), [
  { verbs: ['list'], apiGroups: [''], resources: ['nodes'] },
]);

export const csrApprover: Component<CsrApproverOptions> = {
  async start({ nodes }, context) {
    const [client, logger, clock] = [adminApi(context), context.logger(), context.clock];
    const binding = await keepObjects([clientRotation, ...nodeList], context);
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

/**
 * Returns true for a pending CSR in which a known node requests a serving certificate for only its own name and
 * addresses. The signer validates the other fields.
 */
function isApprovable({ spec, status }: CertificateSigningRequest, nodes: CsrApproverOptions['nodes']): boolean {
  if (spec.signerName !== 'kubernetes.io/kubelet-serving' || (status?.conditions ?? []).length > 0) return false;
  const asked = requestedCertificate(spec.request);
  const node = nodes.find(({ name }) => spec.username === `system:node:${name}`);
  if (!asked || !node || asked.commonName !== spec.username) return false;
  // Compare addresses as numbers, because an IPv6 address can be written in several ways.
  const own = new Set(node.addresses.map(ipNumber));
  return asked.dnsNames.every((name) => name === node.name) && asked.ipAddresses.every((ip) => own.has(ipNumber(ip)));
}
