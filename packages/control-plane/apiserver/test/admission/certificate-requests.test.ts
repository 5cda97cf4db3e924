/**
 * Tests CertificateSigningRequests: how the requester is recorded, how requests are approved and signed, and who is
 * allowed to do so.
 */
import { X509Certificate } from 'node:crypto';
import t from 'tap';
import { type Response, startCluster } from '../support/cluster.ts';
import { createKubectl, hasKubectl } from '../support/kubectl.ts';

const cluster = await startCluster();
t.teardown(() => cluster.stop());
const client = cluster.client();
const requests = '/apis/certificates.k8s.io/v1/certificatesigningrequests';

/** A base64-encoded PEM certificate signing request for CN=jane, with an Ed25519 key. */
const signingRequest =
  'LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHT01FSUNBUUF3RHpFTk1Bc0dBMVVFQXd3RWFtRnVaVEFxTUFVR0F5dGxjQU1oQVBzMlhhZmVjM3FWN0RldQpDSUwyWWJUZjRaNEV3bnMvWFlheWgzelVpV1lnb0FBd0JRWURLMlZ3QTBFQWdHeUpnQmZxRHA0SGZwV0ozWjliCmVsTzZpRUVVbUdkMFRqc0NFWDJVSnBwZlRNRjNRUHhUbmFmVnd2VnQ1clpaQ3cvcXdNK0IvdWVLUzdPTnRTbWUKRGc9PQotLS0tLUVORCBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0K';

t.test(
  'the API server records the authenticated requester in a CertificateSigningRequest, and clients cannot forge or change it',
  async (t) => {
    const spec = { request: signingRequest, signerName: 'example.com/signer', usages: ['client auth'] };
    const forged = { username: 'system:apiserver', uid: '1', groups: ['system:nodes'], extra: { a: ['b'] } };
    const { code, json } = await client.create(requests, { metadata: { name: 'jane' }, spec: { ...spec, ...forged } });
    t.equal(code, 201);
    const hash = new X509Certificate(cluster.admin.cert).fingerprint256.replaceAll(':', '').toLowerCase();
    const extra = { 'authentication.kubernetes.io/credential-id': [`X509SHA256=${hash}`] };
    const asked = { ...spec, username: 'admin', groups: ['system:masters', 'system:authenticated'], extra };
    t.same(json.spec, asked);
    const patched = await client.patch(`${requests}/jane`, {
      spec: { username: 'root' },
      metadata: { labels: { a: 'b' } },
    });
    t.same(patched.json.spec, asked);
    t.same(patched.json.metadata.labels, { a: 'b' });
  },
);

t.test(
  'a CertificateSigningRequest can be approved only through its approval subresource, and the approval cannot be withdrawn',
  async (t) => {
    const spec = { request: signingRequest, signerName: 'example.com/signer', usages: ['client auth'] };
    const created = await client.create(requests, { metadata: { name: 'joe' }, spec });
    const approval = `${requests}/joe/approval`;
    const decide = async (conditions: readonly object[], more: object = {}): Promise<Response> => {
      const { json } = await client.get(approval);
      const body = { ...json, status: { conditions, ...more }, spec: { ...json.spec, usages: ['any'] } };
      return client.send(approval, { method: 'PUT', body });
    };
    const approved = { type: 'Approved', status: 'True', reason: 'Checked', message: 'by hand' };
    t.equal((await client.send(`${requests}/joe/status`, { method: 'PUT', body: await stale() })).code, 422);

    const { code, json } = await decide([approved], { certificate: 'AAAA' });
    t.equal(code, 200);
    const [condition] = json.status?.conditions ?? [];
    const { lastUpdateTime, lastTransitionTime, ...said } = condition as Record<string, string>;
    t.same(said, approved);
    t.match(lastUpdateTime, /^20\d\d-.*Z$/u);
    t.equal(lastTransitionTime, lastUpdateTime);
    t.same(json.status, { conditions: [condition] });
    t.same(json.spec, created.json.spec);

    const denied = { type: 'Denied', status: 'True' };
    const refusal = 'CertificateSigningRequest.certificates.k8s.io "joe" is invalid: status.conditions: ';
    t.match(
      (await decide([condition as object, denied])).json.message,
      new RegExp(`^${refusal}Invalid value: .* must specify at most one of`, 'u'),
    );
    t.equal(
      (await decide([])).json.message,
      `${refusal}Forbidden: updates may not remove a condition of type "Approved"`,
    );

    async function stale(): Promise<object> {
      return { ...(await client.get(approval)).json, status: { conditions: [approved] } };
    }
  },
);

t.test('approving or denying a CertificateSigningRequest requires the approve verb on its signer', async (t) => {
  const rule = (apiGroups: string, resources: string, verbs: string): object => ({
    apiGroups: [apiGroups],
    resources: [resources],
    verbs: verbs.split(','),
  });
  const group = 'certificates.k8s.io';
  const access = '/apis/rbac.authorization.k8s.io/v1';
  const rules = [
    rule(group, 'certificatesigningrequests', 'get'),
    rule(group, 'certificatesigningrequests/approval', 'get,update,patch'),
  ];
  await client.create(`${access}/clusterroles`, { metadata: { name: 'approver' }, rules });
  await client.create(`${access}/clusterrolebindings`, {
    metadata: { name: 'approver' },
    roleRef: { apiGroup: 'rbac.authorization.k8s.io', kind: 'ClusterRole', name: 'approver' },
    subjects: [{ apiGroup: 'rbac.authorization.k8s.io', kind: 'User', name: 'ann' }],
  });
  const spec = { request: signingRequest, signerName: 'example.com/signer', usages: ['client auth'] };
  await client.create(requests, { metadata: { name: 'jim' }, spec });
  const ann = cluster.client(await cluster.authority.client('ann'));
  const denial = { status: { conditions: [{ type: 'Denied', status: 'True' }] } };
  const { code, json } = await ann.patch(`${requests}/jim/approval`, denial);
  t.equal(code, 403);
  t.match(json.message, 'user not permitted to approve requests with signerName "example.com/signer"');
  const signers = { ...rule(group, 'signers', 'approve'), resourceNames: ['example.com/*'] };
  await client.patch(`${access}/clusterroles/approver`, { rules: [...rules, signers] });
  t.equal((await ann.patch(`${requests}/jim/approval`, denial)).code, 200);
});

t.test(
  'setting the certificate or the Failed condition of a CertificateSigningRequest requires the sign verb on its signer',
  async (t) => {
    const [apiGroup, apiGroups] = ['rbac.authorization.k8s.io', ['certificates.k8s.io']];
    const rules = [{ apiGroups, resources: ['certificatesigningrequests/status'], verbs: ['patch'] }];
    const signing = (name: string) => ({
      rules: [...rules, { apiGroups, resources: ['signers'], verbs: ['sign'], resourceNames: [name] }],
    });
    await client.create(`/apis/${apiGroup}/v1/clusterroles`, {
      metadata: { name: 'signer' },
      ...signing('example.com/other'),
    });
    await client.create(`/apis/${apiGroup}/v1/clusterrolebindings`, {
      metadata: { name: 'signer' },
      roleRef: { apiGroup, kind: 'ClusterRole', name: 'signer' },
      subjects: [{ apiGroup, kind: 'User', name: 'sam' }],
    });
    const spec = { request: signingRequest, signerName: 'example.com/signer', usages: ['client auth'] };
    await client.create(requests, { metadata: { name: 'signed' }, spec });
    const sam = cluster.client(await cluster.authority.client('sam'));
    const issued = { status: { certificate: Buffer.from(cluster.admin.cert).toString('base64') } };
    const failed = { status: { conditions: [{ type: 'Failed', status: 'True' }] } };
    for (const change of [issued, failed]) {
      t.match((await sam.patch(`${requests}/signed/status`, change)).json, {
        code: 403,
        message: 'user not permitted to sign requests with signerName "example.com/signer"',
      });
    }
    await client.patch(`/apis/${apiGroup}/v1/clusterroles/signer`, signing('example.com/signer'));
    t.equal((await sam.patch(`${requests}/signed/status`, issued)).code, 200);
  },
);

t.test(
  'admission rejects a CertificateSigningRequest that asks the kube-apiserver-client signer for a system:masters certificate',
  async (t) => {
    /** A base64-encoded PEM certificate signing request for the subject O=team, O=system:masters, CN=jane. */
    const masters =
      'LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHMk1Hb0NBUUF3TnpFTk1Bc0dBMVVFQ2d3RWRHVmhiVEVYTUJVR0ExVUVDZ3dPYzNsemRHVnRPbTFoYzNSbApjbk14RFRBTEJnTlZCQU1NQkdwaGJtVXdLakFGQmdNclpYQURJUURwVG1uTWpDSDZScHUrSVp3YThoTWNwbm9xCnJIcFp0cU44b2N4OWw4TWJjYUFBTUFVR0F5dGxjQU5CQUVTUHRsemtaSnhLejBvQms3T0hZc1J0ZzNvMzZDNmsKRVR5RGdYWVdRQXhYMk95Z2N2T3cydzBKQjgvUmkwQmJ5aUk0ZHBZQ2RGOFltQk1UMk9UQjhBQT0KLS0tLS1FTkQgQ0VSVElGSUNBVEUgUkVRVUVTVC0tLS0tCg==';
    const ask = (request: string, signerName: string): Promise<Response> =>
      client.create(requests, {
        metadata: { generateName: 'a' },
        spec: { request, signerName, usages: ['client auth'] },
      });
    const signer = 'kubernetes.io/kube-apiserver-client';
    t.match((await ask(masters, signer)).json, {
      code: 403,
      message: /signer with system:masters group is not allowed/u,
    });
    t.equal((await ask(masters, 'example.com/signer')).code, 201);
    t.equal((await ask(signingRequest, signer)).code, 201);
  },
);

t.test('a kubelet cannot request a kubelet-serving certificate for a common name other than its own', async (t) => {
  const kubelet = cluster.client(await cluster.authority.client('system:node:a', ['system:nodes']));
  const ask = (signerName: string): Promise<Response> =>
    kubelet.create(requests, {
      metadata: { generateName: 'a' },
      spec: { request: signingRequest, signerName, usages: ['client auth'] },
    });
  t.match((await ask('kubernetes.io/kubelet-serving')).json, { code: 403, message: /CN=system:node:a$/u });
  t.equal((await ask('example.com/signer')).code, 201);
});

t.test(
  'kubectl certificate approve and kubectl certificate deny work on a CertificateSigningRequest',
  { skip: !hasKubectl && 'no kubectl' },
  async (t) => {
    const kubectl = await createKubectl(cluster.server.address, cluster.authority.ca, cluster.admin);
    t.teardown(() => kubectl.remove());
    const spec = { request: signingRequest, signerName: 'example.com/signer', usages: ['client auth'] };
    for (const [verb, done] of [
      ['approve', 'approved'],
      ['deny', 'denied'],
    ] as const) {
      await client.create(requests, { metadata: { name: verb }, spec });
      const { stdout } = await kubectl.run(['certificate', verb, verb]);
      t.equal(stdout, `certificatesigningrequest.certificates.k8s.io/${verb} ${done}\n`);
      t.match((await kubectl.run(['get', 'csr', verb])).stdout, new RegExp(`\\b${done}\\b`, 'iu'));
    }
  },
);
