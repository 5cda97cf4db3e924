/**
 * Validates the `Host` header against the serving certificate's names. A client that verifies the certificate nearly
 * always uses one of them; a DNS rebinding attack does not. That attack needs a name, so any address is accepted: a
 * client may come through NAT, and verify a `tls-server-name`.
 */
import { X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';

export interface KnownHosts {
  has(hostHeader: string | undefined): boolean;
}

export function knownHosts(certificatePem: string | Uint8Array): KnownHosts {
  const certificate = new X509Certificate(certificatePem);
  const covers = (host: string): boolean => isIP(host) !== 0 || certificate.checkHost(host) !== undefined;
  // Nearly all requests name the same host, and checking the certificate is slow.
  let lastKnown: string | undefined;
  return {
    has(hostHeader = '') {
      if (hostHeader === lastKnown) return true;
      if (!covers(hostOf(hostHeader))) return false;
      lastKnown = hostHeader;
      return true;
    },
  };
}

/** Without port and brackets. */
function hostOf(header: string): string {
  const bracketed = /^\[([^\]]+)\](?::\d+)?$/.exec(header)?.[1];
  return bracketed ?? header.replace(/:\d+$/, '');
}
