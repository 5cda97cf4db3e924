/**
 * Lets the nodes of a cluster get certificates of their own. The controllers approve a kubelet's client certificate,
 * once nodes may renew. Kubernetes does not approve a kubelet's serving certificate, because a node could ask for
 * another node's address. The supervisor knows the nodes' addresses, so it approves these requests.
 */
import {
  type CertificateSigningRequest,
  type rbacV1,
  certificateSigningRequests,
  clusterRoleBindings,
  requestedCertificate,
} from '@flotilla/api';
import { type ApiClient, createInformer, createWorkQueue, keyOf, runWorkers } from '@flotilla/api-client';
import { type Clock, type EndStep, type Logger, createTaskGroup, ipNumber } from '@flotilla/base';

export interface AdmittedNode {
  readonly name: string;
  readonly addresses: readonly string[];
}

export interface AdmitOptions {
  readonly client: ApiClient;
  readonly nodes: readonly AdmittedNode[];
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Resolves when nodes may renew. */
export async function admitNodes({ client, nodes, clock, logger }: AdmitOptions): Promise<EndStep> {
  const body = renewalBinding();
  await client
    .resource(clusterRoleBindings)
    .patch({ name: body.metadata.name }, { type: 'application/apply-patch+yaml', body, force: true });

  const group = createTaskGroup();
  const queue = createWorkQueue({ clock });
  const informer = createInformer(client, certificateSigningRequests, { clock, logger });
  const look = (request: CertificateSigningRequest): void => {
    if (isOfNode(request, nodes)) queue.add(keyOf(request));
  };
  informer.onChange({ added: look, updated: (_, request) => look(request) });
  informer.start(group);
  const approve = async (key: string, signal: AbortSignal): Promise<void> => {
    const request = informer.get(key);
    if (!request || !isOfNode(request, nodes)) return;
    const message = 'The node has these addresses.';
    const conditions = [{ type: 'Approved', status: 'True', reason: 'KnownNode', message }];
    const approved = { ...request, status: { ...request.status, conditions } };
    const { name } = request.metadata;
    await client.resource(certificateSigningRequests).subresource('approval').update({ name }, approved, { signal });
  };
  group.run('approval of certificates', (signal) =>
    runWorkers(queue, { workers: 1, reconcile: approve, signal, logger }),
  );
  return async () => {
    queue.close();
    await group.close();
  };
}

/** The same binding as in kubeadm. */
function renewalBinding(): rbacV1.ClusterRoleBinding {
  const apiGroup = 'rbac.authorization.k8s.io';
  const role = 'system:certificates.k8s.io:certificatesigningrequests:selfnodeclient';
  return {
    apiVersion: clusterRoleBindings.apiVersion,
    kind: clusterRoleBindings.kind,
    metadata: { name: 'flotilla:node-certificate-rotation' },
    roleRef: { apiGroup, kind: 'ClusterRole', name: role },
    subjects: [{ apiGroup, kind: 'Group', name: 'system:nodes' }],
  };
}

/** Whether a node asks for a server's certificate for itself and nobody else, and has no answer yet. The signer checks the rest. */
export function isOfNode({ spec, status }: CertificateSigningRequest, nodes: readonly AdmittedNode[]): boolean {
  if (spec.signerName !== 'kubernetes.io/kubelet-serving' || (status?.conditions ?? []).length > 0) return false;
  const asked = requestedCertificate(spec.request);
  const node = nodes.find(({ name }) => spec.username === `system:node:${name}`);
  if (!asked || !node || asked.commonName !== spec.username) return false;
  // An address of IPv6 may be written in several ways.
  const own = new Set(node.addresses.map(ipNumber));
  return asked.dnsNames.every((name) => name === node.name) && asked.ipAddresses.every((ip) => own.has(ipNumber(ip)));
}
