/**
 * Obtains a certificate through the API: it creates a CertificateSigningRequest, and waits until the request is
 * approved and signed.
 */
import { type CertificateSigningRequest, certificateSigningRequests } from '@flotilla/api';
import { createInformer, type ApiClient } from '@flotilla/api-client';
import { OperatingError, createTaskGroup } from '@flotilla/base';
import type { KeyPair } from '@flotilla/base/certificate';
import type { NodeCertificate } from './node-certificate.ts';

interface Wanted extends Pick<NodeCertificate, 'hosts' | 'signerName' | 'subject' | 'usages'> {
  /** The private key in PEM format. Default: a new key is generated. */
  readonly key?: string;
}

/**
 * Creates a CertificateSigningRequest, and returns the issued certificate with its key.
 * @throws ApiError if the API server rejects the request
 * @throws OperatingError `CERTIFICATE_DENIED`, whose cause has the condition's reason as its code,
 *   `CERTIFICATE_REQUEST_GONE`, `ABORTED`
 */
export async function requestCertificate(client: ApiClient, wanted: Wanted, signal: AbortSignal): Promise<KeyPair> {
  const { signerName, usages, subject, hosts } = wanted;
  const { makeSigningRequest } = await import('@flotilla/base/certificate-signing-request');
  const { request, key } = await makeSigningRequest(subject, hosts, wanted.key);
  // The spec omits the requesting user and groups, because the API server fills them in.
  const spec = { request: Buffer.from(request).toString('base64'), signerName, usages };
  const asked: CertificateSigningRequest = {
    apiVersion: certificateSigningRequests.apiVersion,
    kind: certificateSigningRequests.kind,
    metadata: { name: '', generateName: 'csr-' },
    spec,
  };
  const { metadata } = await client.resource(certificateSigningRequests).create(asked, { signal });
  const certificate = await issued(client, metadata.name, signal);
  return { certificate: Buffer.from(certificate, 'base64').toString('utf8'), key };
}

/** Waits until a CertificateSigningRequest has been signed, and returns its certificate in base64. */
async function issued(client: ApiClient, name: string, signal: AbortSignal): Promise<string> {
  const group = createTaskGroup();
  const informer = createInformer(client, certificateSigningRequests, { fieldSelector: `metadata.name=${name}` });
  let abort = (): void => undefined;
  try {
    return await new Promise((resolve, reject) => {
      const fail = (code: string, message: string, options?: ErrorOptions): void =>
        reject(new OperatingError(code, message, options));
      const inspect = ({ status }: CertificateSigningRequest): void => {
        const refused = status?.conditions?.find(({ type }) => type === 'Denied' || type === 'Failed');
        const why = refused && [refused.reason, refused.message].filter(Boolean).join(': ');
        if (status?.certificate) resolve(status.certificate);
        else if (refused)
          fail('CERTIFICATE_DENIED', `the request ${name} is ${refused.type.toLowerCase()} (${why})`, {
            cause: { code: refused.reason },
          });
      };
      abort = () => fail('ABORTED', `the request ${name} was aborted`);
      signal.addEventListener('abort', abort, { once: true });
      if (signal.aborted) abort();
      const failAsGone = (): void =>
        fail('CERTIFICATE_REQUEST_GONE', `the request ${name} was deleted before it was approved or denied`);
      informer.onChange({ added: inspect, updated: (_, request) => inspect(request), deleted: failAsGone });
      informer.start(group);
      // Check that the CertificateSigningRequest still exists, because a deletion before the informer's first list
      // causes no event. The controllers can delete a request that quickly if an API server with a wrong clock has
      // given it an old creation time.
      group.run('first list', async (listing) => {
        await informer.waitForSync(listing);
        if (informer.list().length === 0) failAsGone();
      });
    });
  } finally {
    signal.removeEventListener('abort', abort);
    await group.close();
  }
}
