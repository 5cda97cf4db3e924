/** Checks whether a stored certificate can be reused. */
import { X509Certificate, createPrivateKey } from 'node:crypto';
import { isIP } from 'node:net';
import type { KeyPair, Subject } from './certificate.ts';

export interface WantedCertificate {
  readonly subject: Subject;
  /** The subject alternative names that a server certificate must have; empty for a client certificate. */
  readonly hosts: readonly string[];
  /** A PEM-encoded CA bundle that must contain the certificate's issuer. If undefined, any issuer is accepted. */
  readonly authorities: string | undefined;
  /** The certificate must be valid beyond this time, in milliseconds since the epoch. */
  readonly untilMs: number;
}

/**
 * Returns true if the certificate matches its private key and has the wanted issuer, validity, subject and hosts.
 * Returns false instead of throwing if the certificate or key is malformed.
 */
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
    // An error with a `code` comes from OpenSSL and means that the certificate or key could not be parsed.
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
