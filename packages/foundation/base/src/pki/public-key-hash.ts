/** Computes the hash of a public key, which identifies the key regardless of which certificates are issued for it. */
import { type KeyObject, createHash } from 'node:crypto';

/**
 * Returns `sha256:` followed by the hex digest of the key's DER-encoded SubjectPublicKeyInfo. This is the format of
 * kubeadm's `--discovery-token-ca-cert-hash`.
 */
export function publicKeyHash(key: KeyObject): string {
  const der = key.export({ type: 'spki', format: 'der' });
  return `sha256:${createHash('sha256').update(der).digest('hex')}`;
}
