/**
 * Checks the names in a certificate that a trusted CA has signed: whether they are on the allow lists, and whether they
 * match the peer's address.
 */
import type { PeerCertificate } from 'node:tls';
import { X509Certificate } from 'node:crypto';
import dns from 'node:dns/promises';
import { isIP } from 'node:net';
import { errorCodeOf } from '@flotilla/base';
import type { AllowedNames } from './options.ts';

/**
 * Checks a certificate against the allowed common names and host names. Returns an error message, or undefined if it is
 * allowed.
 */
export function nameProblem(
  certificate: X509Certificate,
  { commonNames, hostnames }: AllowedNames,
): string | undefined {
  if (commonNames.length > 0 && !commonNames.includes(commonNameOf(certificate))) {
    return `the certificate's common name is not one of ${commonNames.join(', ')}`;
  }
  if (hostnames.length > 0 && !hostnames.some((name) => isFor(certificate, name))) {
    return `the certificate is not valid for any of ${hostnames.join(', ')}`;
  }
  return undefined;
}

/** Like `nameProblem`, for the server certificate that a TLS client receives. */
export function serverNameProblem({ raw }: PeerCertificate, allowed: AllowedNames): string | undefined {
  return nameProblem(new X509Certificate(raw), allowed);
}

function commonNameOf({ subject }: X509Certificate): string {
  return /^CN=(.*)$/m.exec(subject)?.[1] ?? '';
}

function isFor(certificate: X509Certificate, name: string): boolean {
  return (isIP(name) === 0 ? certificate.checkHost(name) : certificate.checkIP(name)) !== undefined;
}

/**
 * Checks a peer's source address against its certificate, and returns an error message or undefined. As in etcd, a
 * certificate with subject alternative names may be used only from those addresses or hosts. A DNS name matches if it
 * resolves to the address, or the address resolves to the name.
 */
export async function addressProblem(certificate: X509Certificate, from: string): Promise<string | undefined> {
  // A dual-stack socket reports IPv4 clients as IPv4-mapped IPv6 addresses, so strip that prefix.
  const address = from.replace(/^::ffff:(?=\d+\.)/i, '');
  const { addresses, names } = alternativeNamesOf(certificate);
  if (addresses.length === 0 && names.length === 0) return undefined;
  if (isFor(certificate, address)) return undefined;
  if (names.length > 0 && (await hostNames(address)).some((name) => isFor(certificate, name))) return undefined;
  for (const name of names) if ((await addressesOf(name)).includes(address)) return undefined;
  return `the certificate is for ${[...addresses, ...names].join(', ')}, but came from ${address}`;
}

interface AlternativeNames {
  readonly addresses: readonly string[];
  readonly names: readonly string[];
}

function alternativeNamesOf({ subjectAltName = '' }: X509Certificate): AlternativeNames {
  const of = (kind: string): readonly string[] =>
    subjectAltName
      .split(', ')
      .filter((entry) => entry.startsWith(kind))
      .map((entry) => entry.slice(kind.length));
  return { addresses: of('IP Address:'), names: of('DNS:') };
}

async function hostNames(address: string): Promise<readonly string[]> {
  return orNone(dns.reverse(address));
}

async function addressesOf(name: string): Promise<readonly string[]> {
  if (name.startsWith('*.')) return [];
  const found = await orNone(dns.lookup(name, { all: true }));
  return found.map(({ address }) => address);
}

/** Returns the results of a DNS lookup, or an empty list if it fails, so that a failed lookup never admits a peer. */
async function orNone<T>(asked: Promise<readonly T[]>): Promise<readonly T[]> {
  try {
    return await asked;
  } catch (error) {
    if (errorCodeOf(error) !== undefined) return [];
    throw error;
  }
}
