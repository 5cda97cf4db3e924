/** Reads the certificates in a state directory. */
import { X509Certificate } from 'node:crypto';
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { publicKeyHash } from '@flotilla/base';
import type { StateDirectory } from '../state/state-directory.ts';
import { certificateFiles } from './cluster-certificates.ts';

/** Returns the path of the file that contains a kubelet's current client certificate and its key. */
export function nodeCertificateFile(state: StateDirectory, nodeName: string): string {
  return `${state.node(nodeName)}/pki/kubelet-client-current.pem`;
}

/** Reads the administrator's certificate and key from a server's state directory, in PEM format. */
export function adminCredential({ pki }: StateDirectory): { readonly cert: string; readonly key: string } {
  const { certificate, key } = certificateFiles(pki, 'admin');
  return { cert: readFileSync(certificate, 'utf8'), key: readFileSync(key, 'utf8') };
}

/** Returns true if the certificate file exists and the certificate is valid at `nowMs`. */
export function isCertificateValid(file: string, nowMs: number): boolean {
  if (!existsSync(file)) return false;
  const { validFrom, validTo } = new X509Certificate(readFileSync(file));
  return Date.parse(validFrom) <= nowMs && nowMs < Date.parse(validTo);
}

/** Returns the earliest expiry time of a machine's certificates, in milliseconds since the epoch. */
export function firstExpiryMs(state: StateDirectory, nodeName: string): number {
  const files = [state.pki, state.storePki, join(state.node(nodeName), 'pki')].flatMap((directory) =>
    (existsSync(directory) ? readdirSync(directory) : [])
      .filter((name) => /(\.crt|-current\.pem)$/.test(name))
      .map((name) => join(directory, name)),
  );
  return Math.min(...files.map((file) => Date.parse(new X509Certificate(readFileSync(file)).validTo)));
}

/** Returns the `sha256:…` hash of the public key in a PEM certificate. kubeadm uses the same hash to pin a CA. */
export function authorityHash(certificate: string): string {
  return publicKeyHash(new X509Certificate(certificate).publicKey);
}
