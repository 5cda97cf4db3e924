/** Reaches the servers that a URL names: webhooks and OIDC providers. Only those outside the cluster get the proxy. */
import type { Duplex } from 'node:stream';
import { OperatingError, errorCodeOf, errorMessageOf, timeoutSignal } from '@flotilla/base';
import { bareHostname, covers, effectivePort } from '@flotilla/base/http-proxy';
import type { OutsideHttps } from '@flotilla/base/outside-https';
import { dialDirect, dialTimeoutMs } from './dial.ts';

export interface Outside extends Pick<OutsideHttps, 'secureContext'> {
  /** @param ownProxy a proxy that replaces the machine's, such as the `proxy-url` of a kubeconfig */
  dial(url: URL, ownProxy?: URL): Promise<Duplex>;
}

/** Matches the names of Services, and those that RFC 6761 reserves for loopback. */
const ownNames = /(?:^|\.)(?:svc|cluster\.local|localhost)\.?$/u;

/** Returns a function that chooses the proxy for a URL, or none for a direct connection. */
export function chooseProxy(https: OutsideHttps, serviceCidrs: readonly string[]): (url: URL) => URL | undefined {
  return (url) =>
    ownNames.test(url.hostname) || serviceCidrs.some((cidr) => covers(cidr.trim(), url))
      ? undefined
      : https.proxyFor(url);
}

export function reachOutside(https: OutsideHttps, serviceCidrs: readonly string[]): Outside {
  const proxyFor = chooseProxy(https, serviceCidrs);
  return {
    secureContext: (tls) => https.secureContext(tls),
    async dial(url, ownProxy) {
      const proxy = ownProxy ?? proxyFor(url);
      if (!proxy) return dialDirect({ host: bareHostname(url), port: effectivePort(url) });
      return https.connect(url, { proxy, signal: timeoutSignal(dialTimeoutMs) }).catch((cause: unknown) => {
        throw new OperatingError(
          errorCodeOf(cause) ?? 'PROXY_REFUSED',
          `proxyconnect ${proxy.host}: ${errorMessageOf(cause)}`,
          { cause },
        );
      });
    },
  };
}
