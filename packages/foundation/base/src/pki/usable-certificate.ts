/** Checks whether a stored certificate can be reused. */
import { X509Certificate, createPrivateKey } from 'node:crypto';
import { isIP } from 'node:net';
import type { KeyPair, Subject } from './certificate.ts';

export interface WantedCertificate {
  readonly subject: Subject;
  /** Subject alternative names of a server; empty for a client. */
  readonly hosts: readonly string[];
  /** PEM-encoded CA bundle. One of its certificates must be the issuer. Undefined: any issuer. */
  readonly authorities: string | undefined;
  /** The certificate must be valid beyond this time, in milliseconds since the epoch. */
  readonly untilMs: number;
}

/** Also false for a malformed certificate or key. */
export function isUsableCertificate(pair: KeyPair, wanted: WantedCertificate): boolean {
  try {
    const certificate = new X509Certificate(pair.certificate);
    return (
      certificate.checkPrivateKey(createPrivateKey(pair.key)) &&
      (wanted.authorities === undefined || isIssuedBy(certificate, wanted.authorities)) &&
      Date.parse(certificate.validTo) > wanted.untilMs &&
      isFor(certificate, wanted)
    );
  } catch (error) {
    // An error with a code is OpenSSL's report that it could not read the input.
    if (error instanceof Error && 'code' in error) return false;
    throw error;
  }
}

function isIssuedBy(certificate: X509Certificate, bundle: string): boolean {
  const authorities = bundle.match(/-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/gu) ?? [];
  return authorities.some((one) => certificate.verify(new X509Certificate(one).publicKey));
}

function isFor(certificate: X509Certificate, { subject, hosts }: WantedCertificate): boolean {
  const wanted = [
    ...(subject.organization === undefined ? [] : [`O=${subject.organization}`]),
    ...(subject.commonName === undefined ? [] : [`CN=${subject.commonName}`]),
  ];
  if (certificate.subject.split('\n').join() !== wanted.join()) return false;
  return hosts.every(
    (host) => (isIP(host) === 0 ? certificate.checkHost(host) : certificate.checkIP(host)) !== undefined,
  );
}
