/**
 * Tests how a node obtains and renews its certificates, with a real API server, the controllers and the real kubelet
 * component.
 */
import { X509Certificate } from 'node:crypto';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from 'node:tls';
import {
  type CertificateSigningRequest,
  type Secret,
  type SelfSubjectReview,
  certificateSigningRequests,
  clusterRoleBindings,
  nodes,
  secrets,
} from '@flotilla/api';
import { type ApiClient, createInformer, createRenewableClient, buildKubeconfig } from '@flotilla/api-client';
import { createTaskGroup, silentLogger, systemClock } from '@flotilla/base';
import { type KeyPair, makeCertificate } from '@flotilla/base/certificate';
import { until } from '@flotilla/base/test/support/until';
import { standardComponents, startComponent } from '@flotilla/cluster';
import { startControllers } from '@flotilla/controllers';
import t from 'tap';
import { startTestApiServer } from './api-server.ts';

const hourMs = 3_600_000;
const validity = { notBefore: new Date(Date.now() - hourMs), notAfter: new Date(Date.now() + 24 * hourMs) };

function makeAuthority(): Promise<KeyPair> {
  return makeCertificate({ subject: { commonName: 'nodes' }, purpose: { type: 'authority' }, ...validity });
}

/** Creates a ClusterRoleBinding that grants a ClusterRole to a group. */
async function bind(admin: ApiClient, group: string, role: string): Promise<void> {
  const apiGroup = 'rbac.authorization.k8s.io';
  await admin.resource(clusterRoleBindings).create({
    apiVersion: `${apiGroup}/v1`,
    kind: 'ClusterRoleBinding',
    metadata: { name: role },
    roleRef: { apiGroup, kind: 'ClusterRole', name: role },
    subjects: [{ apiGroup, kind: 'Group', name: group }],
  });
}

/** Returns the serving certificate of the kubelet on `port`, or undefined if the kubelet has no valid one yet. */
function servedAt(port: number, authority: string): Promise<X509Certificate | undefined> {
  return new Promise((resolve) => {
    const socket = connect({ host: '127.0.0.1', port, ca: authority }, () => {
      resolve(socket.getPeerX509Certificate());
      socket.destroy();
    });
    socket.on('error', () => resolve(undefined));
  });
}

t.test(
  'a kubelet joins with a bootstrap token, obtains client and serving certificates, and reuses them after a restart',
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'flotilla-join-'));
    t.teardown(() => rmSync(directory, { recursive: true, force: true }));
    const authority = await makeAuthority();
    const server = await startTestApiServer({ clientCa: authority.certificate, bootstrapTokens: true });
    const admin = server.client('rest');
    const secret = { namespace: 'kube-system', name: 'bootstrap-token-abcdef' };
    await admin.resource(secrets).create({
      apiVersion: 'v1',
      kind: 'Secret',
      metadata: secret,
      type: 'bootstrap.kubernetes.io/token',
      stringData: {
        'token-id': 'abcdef',
        'token-secret': '0123456789abcdef',
        'usage-bootstrap-authentication': 'true',
      },
    } as Secret);
    await bind(admin, 'system:bootstrappers', 'system:node-bootstrapper');
    await bind(admin, 'system:bootstrappers', 'system:certificates.k8s.io:certificatesigningrequests:nodeclient');
    const controllers = await startControllers({
      client: server.client('grpc', 'system:kube-controller-manager'),
      identity: 'one',
      leaderElection: { ttlSeconds: 120 },
      certificateAuthority: authority,
    });

    const [bootstrap, kubeconfig, ca] = ['bootstrap', 'kubeconfig', 'ca.crt'].map((name) => join(directory, name));
    const content = buildKubeconfig({
      clusterName: 'test',
      server: server.url,
      authority: server.authority,
      tlsServerName: 'localhost',
      user: 'new',
      credential: { token: 'abcdef.0123456789abcdef' },
    });
    writeFileSync(bootstrap ?? '', JSON.stringify(content));
    writeFileSync(ca ?? '', authority.certificate);
    const component = await standardComponents.kubelet.load();
    const startKubelet = () =>
      startComponent(
        component,
        {
          argv: [
            `--bootstrap-kubeconfig=${bootstrap}`,
            `--kubeconfig=${kubeconfig}`,
            `--client-ca-file=${ca}`,
            `--root-dir=${join(directory, 'root')}`,
            '--rotate-server-certificates',
            '--hostname-override=new-node',
            '--port=0',
            '--shutdown-grace-period=30s',
          ],
        },
        { env: {}, clock: systemClock, logger: () => silentLogger, shared: {} },
      );
    const kubelet = await startKubelet();
    await kubelet.ready;
    t.equal(kubelet.shutdownMs, 30_000, 'its process waits for the pods to end');
    const shown = new X509Certificate(readFileSync(join(directory, 'root/pki/kubelet-client-current.pem')));
    t.equal(shown.subject, 'O=system:nodes\nCN=system:node:new-node');
    t.ok(existsSync(kubeconfig ?? ''));

    const resource = admin.resource(certificateSigningRequests);
    const port = (await admin.resource(nodes).get({ name: 'new-node' })).status?.daemonEndpoints?.kubeletEndpoint?.Port;
    t.equal(await servedAt(port ?? 0, authority.certificate), undefined, 'nobody has approved the certificate yet');
    const pending = await until(async () =>
      (await resource.list()).items.find(({ spec }) => spec.signerName === 'kubernetes.io/kubelet-serving'),
    );
    const conditions = [{ type: 'Approved', status: 'True' }];
    const approved = { ...pending, status: { conditions } } as CertificateSigningRequest;
    await resource.subresource('approval').update({ name: pending.metadata.name }, approved);
    const served = await until(() => servedAt(port ?? 0, authority.certificate));
    t.equal(served.subjectAltName, 'DNS:new-node, IP Address:127.0.0.1');
    await kubelet.close?.();

    await admin.resource(secrets).delete(secret);
    const before = (await resource.list()).items.length;
    const again = await startKubelet();
    await again.ready;
    t.equal((await resource.list()).items.length, before, 'the certificates that it has are good enough');
    await again.close?.();
    await controllers.close();
    await server.stop();
  },
);

t.test('a renewable API client presents its new certificate after a renewal, and its watches continue', async (t) => {
  const authority = await makeAuthority();
  const server = await startTestApiServer({ clientCa: authority.certificate });
  const certificateOf = async (commonName: string): Promise<{ readonly cert: string; readonly key: string }> => {
    const subject = { commonName, organization: 'system:masters' };
    const pair = await makeCertificate({ subject, purpose: { type: 'client' }, ...validity }, authority);
    return { cert: pair.certificate, key: pair.key };
  };
  for (const transport of ['grpc', 'rest'] as const) {
    const tls = { ca: server.authority, serverName: 'localhost', ...(await certificateOf('before')) };
    const { client, renew } = createRenewableClient({ transport, server: server.url, tls });
    const whoAmI = async (): Promise<string | undefined> => {
      const reviews = { group: 'authentication.k8s.io', version: 'v1', resource: 'selfsubjectreviews' };
      const review = { apiVersion: 'authentication.k8s.io/v1', kind: 'SelfSubjectReview', metadata: {} };
      const { status } = (await client.transport.create(reviews, review, {})) as SelfSubjectReview;
      return status?.userInfo?.username;
    };
    t.equal(await whoAmI(), 'before');
    const group = createTaskGroup();
    const informer = createInformer(client, nodes);
    informer.start(group);
    await informer.waitForSync(group.signal);
    const underWay = whoAmI();
    renew(await certificateOf('after'));
    t.equal(await underWay, 'before', 'a call that had begun is answered');
    t.equal(await whoAmI(), 'after');
    const name = `seen-over-${transport}`;
    await client.resource(nodes).create({ apiVersion: 'v1', kind: 'Node', metadata: { name }, spec: {} });
    await until(async () => informer.get(name));
    await group.close();
    client.close();
  }
  await server.stop();
});
