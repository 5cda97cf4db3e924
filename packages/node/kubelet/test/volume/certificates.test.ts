/** Tests the projections `clusterTrustBundle` and `podCertificate`. */
import { type ClusterTrustBundle, clusterTrustBundles } from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { systemRandomness } from '@flotilla/base';
import { until } from '@flotilla/base/test/support/until';
import { testCertificates } from '@flotilla/oci/test/support/certificates';
import t from 'tap';
import { createPodCertificates } from '../../dist/volume/projected/pod-certificates.js';
import { makeStubRequest } from '../../dist/volume/projected/stub-request.js';
import { createTrustBundles, selectTrustAnchors } from '../../dist/volume/projected/trust-bundles.js';
import { checkCases, fails } from '../support/expectations.ts';
import { fake, fakeClient, podWith, withWatch } from '../support/fakes.ts';
import { Fixture } from '../support/fixture.ts';

const pem = (body: string): string => `-----BEGIN CERTIFICATE-----\n${body}\n-----END CERTIFICATE-----\n`;

const bundle = (name: string, trustBundle: string, signerName?: string): ClusterTrustBundle =>
  fake({
    apiVersion: clusterTrustBundles.apiVersion,
    kind: clusterTrustBundles.kind,
    metadata: { name, labels: { name } },
    spec: { signerName, trustBundle },
  });

t.test('a projection selects bundles by name, or by signer and labels, and holds each certificate once', (t) => {
  const bundles = [
    bundle('a', `comment\n${pem('BB\nBB')}${pem('AAAA')}`, 'x.test/s'),
    bundle('b', pem('BBBB') + pem('CCCC'), 'x.test/s'),
    bundle('c', pem('DDDD')),
  ];
  const select = (projection: object) => selectTrustAnchors(bundles, fake(projection));
  return checkCases(t, select, [
    [{ name: 'c' }, pem('DDDD')],
    [{ signerName: 'x.test/s', labelSelector: {} }, pem('AAAA') + pem('BBBB') + pem('CCCC')],
    [{ signerName: 'x.test/s', labelSelector: { matchLabels: { name: 'b' } } }, pem('BBBB') + pem('CCCC')],
    [{ signerName: 'x.test/s' }, fails('TRUST_BUNDLE_MISSING', /matched zero/), 'no selector matches nothing'],
    [{ name: 'd' }, fails('TRUST_BUNDLE_MISSING', /"d" not found/)],
    [{ name: 'd', optional: true }, ''],
  ]);
});

t.test('a pod learns of a new ClusterTrustBundle', async (t) => {
  const f = new Fixture(t);
  const client = createMemoryServer().client();
  const { ca } = await testCertificates();
  let changes = 0;
  const bundles = createTrustBundles({ ...f.context, client })(() => changes++);
  t.teardown(bundles.close);
  const projection = { name: 'a', optional: true, path: 'ca.crt' };
  t.equal(await bundles.read(projection, f.signal), '');
  await client.resource(clusterTrustBundles).create(bundle('a', ca));
  await until(() => changes > 0);
  t.equal(await bundles.read(projection, f.signal), `${ca.trim()}\n`);
});

t.test('the request for each type of key has a valid signature', async (t) => {
  await import('reflect-metadata');
  const { Pkcs10CertificateRequest } = await import('@peculiar/x509');
  for (const type of ['RSA3072', 'ECDSAP256', 'ECDSAP384', 'ECDSAP521', 'ED25519']) {
    const { key, request } = await makeStubRequest(type);
    t.match(key, /^-----BEGIN PRIVATE KEY-----/);
    t.ok(await new Pkcs10CertificateRequest(request).verify(), type);
  }
  await t.rejects(makeStubRequest('DSA'), /unknown key type/);
});

function openCertificates(f: Fixture, status: object) {
  const request = { metadata: { name: 'req-1' }, status };
  const objects = fakeClient(f, {
    'ServiceAccount/shop/default': { metadata: { uid: 'account-uid' } },
    'Node/node-1': { metadata: { uid: 'node-uid' } },
    PodCertificateRequest: request,
  });
  const { client, selectors } = withWatch(objects, 'PodCertificateRequest', () => [request]);
  let issued = 0;
  const certificates = createPodCertificates({ ...f.context, client, randomness: systemRandomness }, () => issued++);
  const get = () =>
    certificates.get(podWith({ nodeName: 'node-1' }), 'id', fake({ signerName: 's', keyType: 'ED25519' }));
  const advanceUntil = (isDone: () => boolean) => until(() => f.clock.advance(500).then(isDone), { pauseMs: 1 });
  return { get, selectors, advanceUntil, issued: () => issued, close: certificates.close };
}

t.test("a pod's certificate is requested, and renewed with a new key when its signer says so", async (t) => {
  const f = new Fixture(t);
  const refreshAtMs = f.clock.wallMs() + 600_000;
  const { get, selectors, advanceUntil, issued, close } = openCertificates(f, {
    conditions: [{ type: 'Issued' }],
    certificateChain: pem('AAAA'),
    beginRefreshAt: new Date(refreshAtMs).toISOString(),
  });
  t.teardown(close);
  t.throws(get, /not issued yet/);
  await advanceUntil(() => issued() === 1);
  const first = get();
  t.equal(first.chain, pem('AAAA'));
  t.strictSame(selectors, ['metadata.name=req-1,spec.nodeName=node-1'], 'the node authorizer needs the node name');
  const spec = { podUID: 'web-uid', serviceAccountUID: 'account-uid', nodeUID: 'node-uid', signerName: 's' };
  t.match(f.takeCalls(), [{ args: [{ spec }] }]);
  await f.clock.advance(refreshAtMs - f.clock.wallMs() - 1000);
  t.strictSame(f.takeCalls(), [], 'nothing is requested early');
  await advanceUntil(() => issued() === 2);
  t.not(get().key, first.key);
});

t.test("a signer's refusal is reported, and is final", async (t) => {
  const f = new Fixture(t);
  const { get, advanceUntil, close } = openCertificates(f, {
    conditions: [{ type: 'Denied', reason: 'No', message: 'never' }],
  });
  t.teardown(close);
  const problem = (): string => {
    try {
      return get().chain;
    } catch (error) {
      return String(error);
    }
  };
  await advanceUntil(() => problem().includes('req-1 is Denied (No: never)'));
  await f.clock.advance(3600_000);
  t.equal(f.takeCalls().length, 1);
});
