/**
 * The controller that issues certificates for approved CertificateSigningRequests to Kubernetes' built-in signers. It
 * signs with the CA from `--cluster-signing-cert-file`. A request that violates its signer's rules gets the condition
 * Failed.
 */
import { X509Certificate } from 'node:crypto';
import {
  type CertificateSigningRequest,
  type RequestedCertificate,
  certificateSigningRequests,
  requestedCertificate,
} from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { type CertificateTemplate, signCertificate } from '@flotilla/base/certificate-signing';
import type { ControllerDefinition } from '../framework/controller.ts';
import { kubeletServingSigner, signers } from './signers.ts';
import { x509Usages } from './usages.ts';

function waitsForCertificate({ spec, status }: CertificateSigningRequest): boolean {
  const has = (wanted: string): boolean => status?.conditions?.some(({ type }) => type === wanted) === true;
  const isApproved = has('Approved') && !has('Denied') && !has('Failed');
  return isApproved && signers.has(spec.signerName) && (status?.certificate ?? '') === '';
}

export const certificateSigningController: ControllerDefinition = {
  name: 'certificatesigningrequest-signing-controller',
  serviceAccount: 'certificate-controller',
  workers: 2,
  reads: [certificateSigningRequests],
  register({ caches, client, clock, settings, enqueueOn }) {
    const {
      certificateAuthority,
      kubeletServingAuthority = certificateAuthority,
      certificateLifeMs: longestLifeMs,
    } = settings;
    const resource = client.resource(certificateSigningRequests);
    enqueueOn(certificateSigningRequests, (request) => (waitsForCertificate(request) ? [keyOf(request)] : []));
    return async (key, signal) => {
      const request = caches.of(certificateSigningRequests).get(key);
      const authority =
        request?.spec.signerName === kubeletServingSigner ? kubeletServingAuthority : certificateAuthority;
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

const minuteMs = 60_000;
/**
 * How far a certificate's start time is backdated, in milliseconds, because the clocks of other machines may be behind.
 */
const backdateMs = 5 * minuteMs;
/**
 * The lifetime, in milliseconds, below which a certificate's expiry is counted from now instead of from its backdated
 * start time.
 */
const shortLifeMs = 8 * 60 * minuteMs;
const shortestLifeMs = 10 * minuteMs;

interface ValidityRequest {
  readonly expirationSeconds: number | undefined;
  readonly longestLifeMs: number;
  readonly nowMs: number;
  /** The CA certificate, in PEM. An issued certificate never expires later than its CA. */
  readonly authority: string;
}

/**
 * Computes the validity period of a new certificate.
 * @throws Error if the CA certificate has expired
 */
function validityOf(request: ValidityRequest): { readonly notBefore: Date; readonly notAfter: Date } {
  const { nowMs, longestLifeMs, authority } = request;
  const askedMs = request.expirationSeconds === undefined ? longestLifeMs : request.expirationSeconds * 1000;
  const lifeMs = Math.min(Math.max(askedMs, shortestLifeMs), longestLifeMs);
  const { validTo } = new X509Certificate(authority);
  if (nowMs >= Date.parse(validTo)) throw new Error(`the signer has expired: ${validTo}`);
  const endMs = nowMs + lifeMs - (lifeMs < shortLifeMs ? 0 : backdateMs);
  return { notBefore: new Date(nowMs - backdateMs), notAfter: new Date(Math.min(endMs, Date.parse(validTo))) };
}
