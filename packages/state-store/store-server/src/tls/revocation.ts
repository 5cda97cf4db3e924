/**
 * Checks certificates against the serial numbers in a certificate revocation list (PEM or DER). As in etcd, the list's
 * own expiry date is ignored, because an outdated list is better than none.
 */
import type { X509Certificate } from 'node:crypto';
import type { Logger } from '@flotilla/base';
import { RenewedFiles } from './renewed-files.ts';

export class RevocationList {
  readonly #files: RenewedFiles<ReadonlySet<bigint>>;

  constructor(files: RenewedFiles<ReadonlySet<bigint>>) {
    this.#files = files;
  }

  /**
   * Returns an error message if the certificate or any certificate in its chain is revoked, and otherwise undefined.
   */
  problem(certificate: X509Certificate): string | undefined {
    const revoked = this.#files.current;
    for (let link: X509Certificate | undefined = certificate; link; link = issuerOf(link)) {
      if (revoked.has(serialOf(link.serialNumber)))
        return `the certificate with the serial number ${link.serialNumber} is revoked`;
    }
    return undefined;
  }
}

/**
 * Loads a certificate revocation list, which is reloaded whenever the file changes.
 * @throws OperatingError `TLS_FILES` if the file is missing or is not a revocation list.
 */
export async function openRevocationList(file: string, logger: Logger): Promise<RevocationList> {
  // These libraries are imported lazily, so that only members with a revocation list load them.
  await import('reflect-metadata');
  const { X509Crl } = await import('@peculiar/x509');
  const parse = ([bytes = Buffer.alloc(0)]: readonly Buffer[]): ReadonlySet<bigint> => {
    const isText = bytes.includes('-----BEGIN');
    const { entries } = new X509Crl(isText ? bytes.toString('latin1') : Uint8Array.from(bytes));
    return new Set(entries.map(({ serialNumber }) => serialOf(serialNumber)));
  };
  return new RevocationList(new RenewedFiles({ files: [file], parse, logger }));
}

/** Returns the certificate's issuer, or undefined for a root certificate, which is its own issuer. */
function issuerOf(certificate: X509Certificate): X509Certificate | undefined {
  const { issuerCertificate } = certificate as { readonly issuerCertificate?: X509Certificate };
  return issuerCertificate?.fingerprint256 === certificate.fingerprint256 ? undefined : issuerCertificate;
}

/** Parses a serial number, so that leading zeros make no difference. */
function serialOf(hex: string): bigint {
  return BigInt(`0x${hex}`);
}
