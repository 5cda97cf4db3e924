/** Loads a TLS certificate, its key and the trusted CA from files, and reloads them when the files change. */
import { X509Certificate, createPrivateKey } from 'node:crypto';
import { type SecureContext, createSecureContext } from 'node:tls';
import type { Logger } from '@flotilla/base';
import { oneHandshake } from '@flotilla/wire';
import type { PairFiles, TlsProtocol } from './options.ts';
import { RenewedFiles } from './renewed-files.ts';

/** The credentials for a TLS handshake. A new object is created each time the files are reloaded. */
export interface Credentials {
  readonly context: SecureContext;
  /** The same credentials as raw data, from which a TLS context can be made. */
  readonly material: Material;
}

interface Material extends TlsProtocol {
  readonly cert: Buffer;
  readonly key: Buffer;
  readonly ca?: Buffer;
  readonly secureOptions: number;
}

export interface CredentialFiles {
  readonly pair: PairFiles;
  readonly ca: string | undefined;
  readonly protocol: TlsProtocol;
}

export interface CredentialSource {
  readonly current: Credentials;
}

/**
 * Loads TLS credentials, and returns a source that reloads them when the files change.
 * @throws OperatingError `TLS_FILES` if a file is missing, or the key does not match the certificate.
 */
export function openCredentials({ pair, ca, protocol }: CredentialFiles, logger: Logger): CredentialSource {
  return new RenewedFiles({
    files: [pair.cert, pair.key, ...(ca === undefined ? [] : [ca])],
    logger,
    parse([cert, key, caBytes]) {
      if (!cert || !key) throw new Error('no files');
      // Check that the key matches, because during a rotation the certificate file may be replaced before the key file.
      if (!new X509Certificate(cert).checkPrivateKey(createPrivateKey(key))) {
        throw new Error(`the key in ${pair.key} does not match the certificate in ${pair.cert}`);
      }
      if (caBytes) checkCertificates(caBytes);
      const material: Material = {
        ...protocol,
        cert,
        key,
        ...(caBytes && { ca: caBytes }),
        secureOptions: oneHandshake,
      };
      return { material, context: createSecureContext(material) };
    },
  });
}

/**
 * Validates a CA file, because OpenSSL would silently use only the part that it can parse.
 * @throws if the file has no PEM certificate, or a malformed one.
 */
function checkCertificates(pem: Buffer): void {
  const blocks = pem.toString('latin1').match(/-----BEGIN CERTIFICATE-----[^]*?-----END CERTIFICATE-----/g) ?? [];
  if (blocks.length === 0) throw new Error('the CA file contains no certificate');
  for (const block of blocks) new X509Certificate(block);
}
