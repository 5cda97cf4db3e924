/**
 * Approved requests to Kubernetes' own signers get their certificates, from the authority that
 * `--cluster-signing-cert-file` names. A request that its signer refuses gets the condition Failed.
 */
import {
  type CertificateSigningRequest,
  type RequestedCertificate,
  certificateSigningRequests,
  requestedCertificate,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { type CertificateTemplate, signCertificate } from '@flotilla/base/certificate-signing';
import type { ControllerDefinition } from '../framework/controller.ts';
import { signers } from './signers.ts';
import { x509Usages } from './usages.ts';
import { validityOf } from './validity.ts';

function waitsForCertificate({ spec, status }: CertificateSigningRequest): boolean {
  const has = (wanted: string): boolean => status?.conditions?.some(({ type }) => type === wanted) === true;
  const isApproved = has('Approved') && !has('Denied') && !has('Failed');
  return isApproved && signers.has(spec.signerName) && (status?.certificate ?? '') === '';
}

export const certificateSigningController: ControllerDefinition = {
  name: 'certificatesigningrequest-signing-controller',
  workers: 2,
  reads: [certificateSigningRequests],
  register({ caches, client, clock, settings, enqueueOn }) {
    const { certificateAuthority: authority, certificateLifeMs: longestLifeMs } = settings;
    const resource = client.resource(certificateSigningRequests);
    enqueueOn(certificateSigningRequests, (request) => (waitsForCertificate(request) ? [keyOf(request)] : []));
    return async (key, signal) => {
      const request = caches.of(certificateSigningRequests).get(key);
      if (!authority || !request || !waitsForCertificate(request)) return undefined;
      const { request: sent, signerName, usages = [], expirationSeconds } = request.spec;
      const asked = requestedCertificate(sent);
      const problem = asked ? signers.get(signerName)?.(asked, usages) : 'the request is malformed';
      if (!asked || problem !== undefined) {
        const failed = { type: 'Failed', status: 'True', reason: 'SignerValidationFailure', message: problem };
        const conditions = [...(request.status?.conditions ?? []), failed];
        await resource.updateStatus({ ...request, status: { ...request.status, conditions } }, { signal });
        return undefined;
      }
      const validity = validityOf({
        expirationSeconds,
        longestLifeMs,
        nowMs: clock.wallMs(),
        authority: authority.certificate,
      });
      const pem = await signCertificate({ ...templateOf(asked), ...x509Usages(usages), ...validity }, authority);
      const certificate = Buffer.from(pem).toString('base64');
      await resource.updateStatus({ ...request, status: { ...request.status, certificate } }, { signal });
      return undefined;
    };
  },
};

function templateOf(
  asked: RequestedCertificate,
): Pick<CertificateTemplate, 'alternativeNames' | 'publicKey' | 'subject'> {
  const { subject, publicKey, dnsNames, emailAddresses, ipAddresses, uris } = asked;
  const alternativeNames = [
    ...dnsNames.map((value) => ({ type: 'dns', value }) as const),
    ...emailAddresses.map((value) => ({ type: 'email', value }) as const),
    ...ipAddresses.map((value) => ({ type: 'ip', value }) as const),
    ...uris.map((value) => ({ type: 'url', value }) as const),
  ];
  return { subject, publicKey, alternativeNames };
}
