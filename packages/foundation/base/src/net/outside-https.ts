/**
 * The one way to reach an HTTPS server outside the cluster: through the machine's proxy, and with the machine's CAs.
 * Node itself uses neither by default, and its options for them differ between the supported releases.
 *
 * Connections between Flotilla's own components don't come here, because they trust only the cluster's CA.
 */
import { once } from 'node:events';
import { type Socket, isIP } from 'node:net';
import { type SecureContext, connect as connectTls, createSecureContext } from 'node:tls';
import { memoizeRecent } from '../cache/bounded-map.ts';
import { machineCas } from '../pki/machine-cas.ts';
import { dialTcp } from './dial.ts';
import { type Environment, bareHostname, effectivePort, openTunnel, proxyFor, proxyHeaders } from './http-proxy.ts';

/** Certificates and keys are in PEM format. */
export interface OutsideTls {
  /** The CAs to trust instead of the machine's. */
  readonly ca?: string | undefined;
  /** If true, the machine's CAs are trusted as well as `ca`. Default: false. */
  readonly extendsMachineCas?: boolean | undefined;
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
  /** If false, the server's certificate is not verified. Default: true. */
  readonly rejectUnauthorized?: boolean | undefined;
}

export interface Route {
  /** The proxy to use, usually the result of `proxyFor`. Without one, the server is dialed directly. */
  readonly proxy: URL | undefined;
  /** The settings for a proxy whose own URL is `https:`. Default: the machine's CAs. */
  readonly proxyTls?: OutsideTls | undefined;
  /** Opens the TCP connection to the server or the proxy. Default: from this process's network. */
  readonly dial?: (url: URL) => Promise<Socket>;
  readonly signal: AbortSignal;
}

export interface OutsideHttps {
  /** Returns the CA certificates that the machine trusts. They are read once. */
  cas(): readonly string[];
  /**
   * Returns the machine's proxy for an `https:` URL, or undefined for a direct connection.
   * @throws OperatingError `INVALID_OPTIONS` if the proxy variable is not a valid URL
   */
  proxyFor(url: URL): URL | undefined;
  secureContext(tls: OutsideTls): SecureContext;
  /**
   * Opens a connection to the URL's host, on which the TLS handshake has not begun.
   * @throws OperatingError `PROXY_REFUSED`, or the error of the connection
   */
  connect(url: URL, route: Route): Promise<Socket>;
  /** Completes the TLS handshake with the URL's host. A connection for an `http:` URL is returned as it is. */
  secure(
    socket: Socket,
    url: URL,
    options: { readonly tls: OutsideTls; readonly signal: AbortSignal },
  ): Promise<Socket>;
}

/** A context with the machine's CAs takes 50 ms to create, and a megabyte to keep. */
const contextsMax = 16;

export function createOutsideHttps(env: Environment, readCas = () => machineCas(env)): OutsideHttps {
  let cas: readonly string[] | undefined;
  const contextFor = memoizeRecent(contextsMax, (settings: string) => {
    const { ca, extendsMachineCas, cert, key } = JSON.parse(settings) as OutsideTls;
    const trusted = [...(ca === undefined || extendsMachineCas === true ? outside.cas() : []), ...(ca ? [ca] : [])];
    // Like Go, trust every listed certificate, because a bundle may have only a server's own and not its CA's.
    return createSecureContext({ ca: trusted, cert, key, allowPartialTrustChain: true });
  });
  const outside: OutsideHttps = {
    cas: () => (cas ??= readCas()),
    proxyFor: (url) => (url.protocol === 'https:' ? proxyFor(url, env) : undefined),
    secureContext({ ca, extendsMachineCas, cert, key, rejectUnauthorized }) {
      return contextFor(JSON.stringify({ ca: rejectUnauthorized === false ? '' : ca, extendsMachineCas, cert, key }));
    },
    async connect(url, { proxy, proxyTls = {}, signal, dial }) {
      const first = proxy ?? url;
      const socket = await (dial?.(first) ??
        dialTcp({ host: bareHostname(first), port: effectivePort(first) }, { signal }));
      if (!proxy) return socket;
      const toProxy = await outside.secure(socket, proxy, { tls: proxyTls, signal });
      return openTunnel(toProxy, { to: url, headers: proxyHeaders(proxy), signal });
    },
    async secure(socket, url, { tls, signal }) {
      if (url.protocol !== 'https:') return socket;
      const host = bareHostname(url);
      let secured = socket;
      try {
        secured = connectTls({
          socket,
          ...(isIP(host) === 0 ? { servername: host } : { host }),
          secureContext: outside.secureContext(tls),
          rejectUnauthorized: tls.rejectUnauthorized ?? true,
          ALPNProtocols: ['http/1.1'],
        });
        await once(secured, 'secureConnect', { signal });
        return secured;
      } catch (error) {
        secured.destroy();
        throw error;
      }
    },
  };
  return outside;
}
