/**
 * Obtains a certificate through the API: it creates a CertificateSigningRequest, and waits until the request is
 * approved and signed.
 */
import { type CertificateSigningRequest, certificateSigningRequests } from '@flotilla/api';
import { type ApiClient, awaitCondition } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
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
  const certificateIn = (request: CertificateSigningRequest | undefined): string | undefined => {
    // The request may be gone at the first look: the controllers delete it at once if an API server with a wrong clock
    // has given it an old creation time.
    if (!request) {
      const text = `the request ${name} was deleted before it was approved or denied`;
      throw new OperatingError('CERTIFICATE_REQUEST_GONE', text);
    }
    if (request.status?.certificate) return request.status.certificate;
    const refused = request.status?.conditions?.find(({ type }) => type === 'Denied' || type === 'Failed');
    if (!refused) return undefined;
    const why = [refused.reason, refused.message].filter(Boolean).join(': ');
    const text = `the request ${name} is ${refused.type.toLowerCase()} (${why})`;
    throw new OperatingError('CERTIFICATE_DENIED', text, { cause: { code: refused.reason } });
  };
  return await awaitCondition(client, certificateSigningRequests, certificateIn, { name, signal }).catch(
    (error: unknown) => {
      throw signal.aborted ? new OperatingError('ABORTED', `the request ${name} was aborted`) : error;
    },
  );
}
