/** Tests that the certificate controllers approve and sign a node's CertificateSigningRequest on a real API server. */
import { X509Certificate } from 'node:crypto';
import {
  type CertificateSigningRequest,
  type KubeObject,
  certificateSigningRequests,
  clusterRoleBindings,
} from '@flotilla/api';
import { createInformer } from '@flotilla/api-client';
import { createTaskGroup } from '@flotilla/base';
import { makeCertificate } from '@flotilla/base/certificate';
import { startControllers } from '@flotilla/controllers';
import t from 'tap';
import { startTestApiServer } from './api-server.ts';

/** A base64-encoded PEM certificate request with the subject `O=system:nodes, CN=system:node:n1`. */
const signingRequest =
  'LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHdk1HTUNBUUF3TURFVk1CTUdBMVVFQ2d3TWMzbHpkR1Z0T201dlpHVnpNUmN3RlFZRFZRUUREQTV6ZVhOMApaVzA2Ym05a1pUcHVNVEFxTUFVR0F5dGxjQU1oQUhJL1ExcTNYSWZIN21RZFVWdTRud2tRdytOSzV0elYxYVVpCm9WN2JWVjF2b0FBd0JRWURLMlZ3QTBFQURMMks2b3hOaEZxZzczTzJvMEhQUzNXd3Z3SEd0WE51ZDlmaDNmY3QKUnJIOGRLYnJSbitYQUNYdEpyRHJ0TklBWlVMVmJtV1hhenBubU1ZVnQ5V01EZz09Ci0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo=';

t.test(
  'the controllers automatically approve and sign the CertificateSigningRequest of a node that may renew its certificate',
  async (t) => {
    const server = await startTestApiServer();
    const admin = server.client('rest');
    const role = 'system:certificates.k8s.io:certificatesigningrequests:selfnodeclient';
    const apiGroup = 'rbac.authorization.k8s.io';
    const binding = {
      apiVersion: `${apiGroup}/v1`,
      kind: 'ClusterRoleBinding',
      metadata: { name: 'renewal' },
      roleRef: { apiGroup, kind: 'ClusterRole', name: role },
      subjects: [{ apiGroup, kind: 'Group', name: 'system:nodes' }],
    };
    await admin.resource(clusterRoleBindings).create(binding);
    const nowMs = Date.now();
    const certificateAuthority = await makeCertificate({
      subject: { commonName: 'authority' },
      purpose: { type: 'authority' },
      notBefore: new Date(nowMs - 60_000),
      notAfter: new Date(nowMs + 86_400_000),
    });
    const controllers = await startControllers({
      client: server.client('grpc', 'system:kube-controller-manager'),
      identity: 'one',
      leaderElection: { ttlSeconds: 120 },
      certificateAuthority,
    });
    const group = createTaskGroup();
    const informer = createInformer(admin, certificateSigningRequests);
    const issued = new Promise<CertificateSigningRequest>((resolve) => {
      informer.onChange({
        updated(_, request) {
          if (request.status?.certificate) resolve(request);
        },
      });
    });
    informer.start(group);

    const request: KubeObject & Partial<CertificateSigningRequest> = {
      apiVersion: 'certificates.k8s.io/v1',
      kind: 'CertificateSigningRequest',
      metadata: { name: 'n1' },
      spec: {
        request: signingRequest,
        signerName: 'kubernetes.io/kube-apiserver-client-kubelet',
        usages: ['digital signature', 'client auth'],
      },
    };
    await server
      .client('rest', 'system:node:n1')
      .resource(certificateSigningRequests)
      .create(request as CertificateSigningRequest);
    const { status } = await issued;
    t.match(status?.conditions, [
      {
        type: 'Approved',
        reason: 'AutoApproved',
        message: 'Auto approving self kubelet client certificate after SubjectAccessReview.',
      },
    ]);
    const certificate = new X509Certificate(Buffer.from(status?.certificate ?? '', 'base64'));
    t.ok(certificate.verify(new X509Certificate(certificateAuthority.certificate).publicKey));
    t.equal(certificate.subject, 'O=system:nodes\nCN=system:node:n1');
    await controllers.close();
    await group.close();
    await server.stop();
  },
);
