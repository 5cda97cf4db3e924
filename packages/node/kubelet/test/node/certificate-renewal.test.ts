/** Tests the renewal of the kubelet's client certificate through CertificateSigningRequests, on a manual clock. */
import { type CertificateSigningRequest, certificateSigningRequests, requestedCertificate } from '@flotilla/api';
import { type ApiClient, createInformer, createMemoryServer } from '@flotilla/api-client';
import { createManualClock, createTaskGroup, seededRandomness, silentLogger } from '@flotilla/base';
import { type KeyPair, makeCertificate } from '@flotilla/base/certificate';
import { signCertificate } from '@flotilla/base/certificate-signing';
import { until } from '@flotilla/base/test/support/until';
import { clientCertificate, keepRenewed, keptCertificate, requestCertificate } from '@flotilla/kubelet';
import t from 'tap';

const hourMs = 3_600_000;

t.test(
  "the kubelet renews its certificate late in the certificate's lifetime, and retries if the signing request is denied",
  async (t) => {
    const clock = createManualClock(Date.now());
    const client = createMemoryServer().client();
    const authority = await makeCertificate({
      subject: { commonName: 'authority' },
      purpose: { type: 'authority' },
      notBefore: new Date(clock.wallMs() - hourMs),
      notAfter: new Date(clock.wallMs() + 100 * hourMs),
    });
    const group = createTaskGroup();
    // Queue the CertificateSigningRequests, and sign them only while the manual clock stands still. If one were signed
    // during `clock.advance`, the kubelet would start waiting for its next renewal too early.
    const asked: CertificateSigningRequest[] = [];
    const informer = createInformer(client, certificateSigningRequests);
    informer.onChange({ added: (request) => void asked.push(request) });
    informer.start(group);
    const signNext = async (): Promise<void> =>
      sign(client, await until(() => asked.shift()), { authority, nowMs: clock.wallMs() });

    const certificate = clientCertificate({ nodeName: 'n1', directory: t.testdir() });
    const renewed: KeyPair[] = [];
    const common = { client, certificate, clock, randomness: seededRandomness(1), logger: silentLogger };
    group.run('renewal', (signal) =>
      keepRenewed({ ...common, kept: undefined, onRenewed: (pair) => renewed.push(pair) }, signal),
    );
    await signNext();
    await until(() => renewed.length === 1 && clock.pending === 1);
    const kept = (): KeyPair | undefined =>
      keptCertificate(certificate, { authorities: authority.certificate, nowMs: clock.wallMs() });
    t.ok(kept());
    await clock.advance(6.9 * hourMs);
    t.equal(clock.pending, 1, 'it waits until 70 % are over');
    await clock.advance(2.1 * hourMs);
    await deny(client, await until(() => asked.shift()));
    await until(() => clock.pending, { equals: 1 });
    t.equal(renewed.length, 1);
    await clock.advance(1_000);
    await signNext();
    await until(() => renewed.length, { equals: 2 });
    await clock.advance(2 * hourMs);
    t.ok(kept(), 'the first one is over, the second is good');
    await group.close();
  },
);

t.test('requestCertificate fails if its request is deleted before it has begun to watch that request', async (t) => {
  const client = createMemoryServer().client();
  const requests = client.resource(certificateSigningRequests);
  const create = requests.create.bind(requests);
  const createAndDelete: typeof create = async (request) => {
    const created = await create(request);
    await requests.delete({ name: created.metadata.name });
    return created;
  };
  t.intercept(client, 'resource', { value: () => Object.assign(requests, { create: createAndDelete }) });
  const wanted = clientCertificate({ nodeName: 'n1', directory: '' });
  await t.rejects(requestCertificate(client, wanted, new AbortController().signal), {
    code: 'CERTIFICATE_REQUEST_GONE',
  });
});

interface Signer {
  readonly authority: KeyPair;
  readonly nowMs: number;
}

/** Signs the request with a certificate that is valid for ten hours. */
async function sign(
  client: ApiClient,
  request: CertificateSigningRequest,
  { authority, nowMs }: Signer,
): Promise<void> {
  const asked = requestedCertificate(request.spec.request);
  if (!asked) throw new Error('the request is malformed');
  const template = {
    subject: asked.subject,
    publicKey: asked.publicKey,
    alternativeNames: [],
    keyUsages: [],
    extendedKeyUsages: [],
    notBefore: new Date(nowMs),
    notAfter: new Date(nowMs + 10 * hourMs),
  };
  const certificate = Buffer.from(await signCertificate(template, authority)).toString('base64');
  await client.resource(certificateSigningRequests).updateStatus({ ...request, status: { certificate } });
}

async function deny(client: ApiClient, request: CertificateSigningRequest): Promise<void> {
  const conditions = [{ type: 'Denied', status: 'True', reason: 'No', message: 'not now' }];
  const { name } = request.metadata;
  const denied = { ...request, status: { conditions } };
  await client.resource(certificateSigningRequests).subresource('approval').update({ name }, denied);
}
