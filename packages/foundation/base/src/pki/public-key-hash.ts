/** Identifies a key, whatever certificates are issued for it. */
import { type KeyObject, createHash } from 'node:crypto';

/** `sha256:` and the hex digest of the DER SubjectPublicKeyInfo, as in kubeadm's `--discovery-token-ca-cert-hash`. */
export function publicKeyHash(key: KeyObject): string {
  const der = key.export({ type: 'spki', format: 'der' });
  return `sha256:${createHash('sha256').update(der).digest('hex')}`;
}
