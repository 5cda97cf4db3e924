/** Connects to an API server through an HTTP, HTTPS or SOCKS5 proxy. */
import type { Socket } from 'node:net';
import { timeoutSignal } from '@flotilla/base';
import { bareHostname, effectivePort } from '@flotilla/base/http-proxy';
import type { OutsideHttps } from '@flotilla/base/outside-https';

const timeoutMs = 30_000;

interface ProxyRoute {
  readonly proxy: URL;
  readonly server: URL;
  /** The settings that verify an HTTPS proxy. As in kubectl, they are those of the cluster. */
  readonly tls: { readonly ca: string; readonly rejectUnauthorized: boolean };
}

export function createProxyDialer({ proxy, server, tls }: ProxyRoute, outside: OutsideHttps): () => Promise<Socket> {
  const host = bareHostname(proxy);
  switch (proxy.protocol) {
    case 'http:':
    case 'https:':
      return () => outside.connect(server, { proxy, proxyTls: tls, signal: timeoutSignal(timeoutMs) });
    case 'socks5:':
      return async () => {
        const { default: socks } = await import('socks');
        const login = { userId: decodeURIComponent(proxy.username), password: decodeURIComponent(proxy.password) };
        const { socket } = await socks.SocksClient.createConnection({
          command: 'connect',
          proxy: { type: 5, host, port: Number(proxy.port || 1080), ...login },
          destination: { host: bareHostname(server), port: effectivePort(server) },
          timeout: timeoutMs,
        });
        return socket;
      };
    default:
      throw new Error('proxy-url must begin with http://, https:// or socks5://');
  }
}
