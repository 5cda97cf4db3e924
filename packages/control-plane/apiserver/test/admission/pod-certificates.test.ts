/** Tests who may ask for, issue and read the certificates of pods, and who may publish a ClusterTrustBundle. */
import { createPublicKey } from 'node:crypto';
import { timestamp } from '@flotilla/api';
import { makeCertificate } from '@flotilla/base/certificate';
import { signCertificate } from '@flotilla/base/certificate-signing';
import { makeSigningRequest } from '@flotilla/base/certificate-signing-request';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { type Response, startCluster } from '../support/cluster.ts';
import { pod, pods } from '../support/objects.ts';

const cluster = await startCluster({ authorizationModes: ['Node', 'RBAC'] });
t.teardown(() => cluster.stop());
const admin = cluster.client();
const kubelet = cluster.client(await cluster.authority.client('system:node:n1', ['system:nodes']));
const signer = cluster.client(await cluster.authority.client('signer', []));
const outcome = ({ code, json }: Response): string => (code < 300 ? 'accepted' : json.message);

const api = '/apis/certificates.k8s.io/v1';
const requests = `${api}/namespaces/default/podcertificaterequests`;
const signerName = 'example.com/pods';
const hourMs = 3_600_000;
const notBefore = new Date(timestamp(Date.now()));
const validity = { notBefore, notAfter: new Date(notBefore.getTime() + 2 * hourMs) };
const authority = await makeCertificate({ subject: { commonName: 'ca' }, purpose: { type: 'authority' }, ...validity });
const { request, key } = await makeSigningRequest({ commonName: 'a' }, []);

async function uidOf(path: string, body: object): Promise<string> {
  return (await admin.create(path, body)).json.metadata.uid;
}

const volumes = [
  { name: 'a', projected: { sources: [{ podCertificate: { signerName, keyType: 'ECDSAP256', keyPath: 'key' } }] } },
];
const serviceAccountUID = await uidOf('/api/v1/namespaces/default/serviceaccounts', { metadata: { name: 'web' } });
const podOn = (nodeName: string) =>
  uidOf(pods, pod(`on-${nodeName}`, { nodeName, serviceAccountName: 'web', volumes }));
const spec = {
  signerName,
  podName: 'on-n1',
  podUID: await podOn('n1'),
  serviceAccountName: 'web',
  serviceAccountUID,
  nodeName: 'n1',
  nodeUID: await uidOf('/api/v1/nodes', { metadata: { name: 'n1' } }),
  stubPKCS10Request: request.replaceAll(/-----.*-----|\s/gu, ''),
};

async function grant(name: string, rule: object): Promise<void> {
  const rbac = '/apis/rbac.authorization.k8s.io/v1';
  await admin.create(`${rbac}/clusterroles`, {
    metadata: { name },
    rules: [{ apiGroups: ['certificates.k8s.io'], ...rule }],
  });
  await admin.create(`${rbac}/clusterrolebindings`, {
    metadata: { name },
    roleRef: { kind: 'ClusterRole', name },
    subjects: [{ kind: 'User', name: 'signer' }],
  });
}

await grant('write', { verbs: ['*'], resources: ['podcertificaterequests/status', 'clustertrustbundles'] });
await until(async () => (await signer.get(`${api}/clustertrustbundles`)).code === 200);

t.test('a kubelet may ask only for a certificate that a pod on its node mounts', async (t) => {
  const ask = async (change: object) =>
    outcome(await kubelet.create(requests, { metadata: { generateName: 'a-' }, spec: { ...spec, ...change } }));
  t.equal(await ask({}), 'accepted');
  t.match(await ask({ nodeName: 'n2' }), 'which is not the requesting node');
  t.match(await ask({ nodeUID: 'earlier' }), 'inconsistent with the running node');
  t.match(await ask({ podName: 'on-n2', podUID: await podOn('n2') }), 'is not running on node "n1"');
  t.match(await ask({ podUID: 'earlier' }), 'differs from running pod');
  t.match(await ask({ serviceAccountName: 'admin' }), 'contains serviceAccountName ("admin")');
  t.match(await ask({ serviceAccountUID: 'earlier' }), 'differs from the running service account');
  t.match(await ask({ signerName: 'example.com/other' }), 'does not mount a podCertificate projected volume');
});

t.test('a kubelet may read only the requests of its node, and may not answer them', async (t) => {
  for (const nodeName of ['n1', 'n2'])
    await admin.create(requests, { metadata: { name: nodeName }, spec: { ...spec, nodeName } });
  const paths = ['/n1', '/n2', '', '?fieldSelector=spec.nodeName=n1', '?fieldSelector=spec.nodeName=n2'];
  const codes = await Promise.all(paths.map(async (path) => (await kubelet.get(requests + path)).code));
  t.same(codes, [200, 403, 403, 200, 403]);
  const awaited = await kubelet.get(`${requests}?fieldSelector=metadata.name=n1,spec.nodeName=n1`);
  t.match(awaited, { code: 200, json: { items: [{ metadata: { name: 'n1' } }] } }, 'as the kubelet waits for one');
  t.equal((await kubelet.patch(`${requests}/n1/status`, {})).code, 403);
});

t.test('only the signer may issue a certificate, and only with the times that are in it', async (t) => {
  await admin.create(requests, { metadata: { name: 'issued' }, spec });
  const publicKey = createPublicKey(key).export({ type: 'spki', format: 'der' });
  const template = {
    subject: [],
    alternativeNames: [{ type: 'dns', value: 'a.example.com' } as const],
    publicKey,
    keyUsages: [],
    extendedKeyUsages: [],
    ...validity,
  };
  const after = (ms: number): string => timestamp(notBefore.getTime() + ms);
  const status = {
    conditions: [{ type: 'Issued', status: 'True', reason: 'Done', message: '', lastTransitionTime: after(0) }],
    certificateChain: await signCertificate(template, authority),
    notBefore: after(0),
    beginRefreshAt: after(hourMs),
    notAfter: after(2 * hourMs),
  };
  const issue = async (change = {}) =>
    outcome(await signer.patch(`${requests}/issued/status`, { status: { ...status, ...change } }));
  t.match(await issue(), 'User "signer" is not permitted to "sign" for signer "example.com/pods"');
  await grant('sign', { verbs: ['sign'], resources: ['signers'], resourceNames: [signerName] });
  t.match(await issue({ notAfter: after(3 * hourMs) }), 'must be set to the NotAfter time');
  t.match(await issue({ beginRefreshAt: after(1000) }), 'at least 10 minutes after');
  await until(async () => (await issue()) === 'accepted');
  t.match(await issue({ beginRefreshAt: after(hourMs + 1000) }), 'immutable after');
});

t.test("writing a signer's ClusterTrustBundle needs the verb attest on the signer", async (t) => {
  const publish = async (name: string, more: object) =>
    outcome(
      await signer.create(`${api}/clustertrustbundles`, {
        metadata: { name },
        spec: { trustBundle: authority.certificate, ...more },
      }),
    );
  t.equal(await publish('unsigned', {}), 'accepted');
  t.match(await publish('example.com:pods:a', { signerName }), 'user not permitted to attest');
  await grant('attest', { verbs: ['attest'], resources: ['signers'], resourceNames: ['example.com/*'] });
  await until(async () => (await publish('example.com:pods:a', { signerName })) === 'accepted');
  t.equal((await kubelet.get(`${api}/clustertrustbundles/example.com:pods:a`)).code, 200);
});
