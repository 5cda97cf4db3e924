/**
 * Validates the `Host` header against the names in the serving certificate, to prevent DNS rebinding attacks. A client
 * that verifies the certificate nearly always uses one of those names, and an attacker's domain is not among them. Any
 * IP address is accepted, because the attack needs a host name, and a client may connect through NAT and verify a
 * `tls-server-name`.
 */
import { X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';

export interface KnownHosts {
  has(hostHeader: string | undefined): boolean;
}

export function knownHosts(certificatePem: string | Uint8Array): KnownHosts {
  const certificate = new X509Certificate(certificatePem);
  const covers = (host: string): boolean => isIP(host) !== 0 || certificate.checkHost(host) !== undefined;
  // Cache the last accepted header, because nearly all requests use the same host and checking the certificate is slow.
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

/** Returns the host of a `Host` header, without the port and without IPv6 brackets. */
function hostOf(header: string): string {
  const bracketed = /^\[([^\]]+)\](?::\d+)?$/.exec(header)?.[1];
  return bracketed ?? header.replace(/:\d+$/, '');
}
