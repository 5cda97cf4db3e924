/** Connects to an API server through an HTTP, HTTPS or SOCKS5 proxy. */
import { type Socket, connect, isIP } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { timeoutSignal } from '@flotilla/base';
import { bareHostname, effectivePort, openTunnel, proxyHeaders } from '@flotilla/base/http-proxy';

const timeoutMs = 30_000;

interface ProxyRoute {
  readonly proxy: URL;
  readonly server: URL;
  /** The settings that verify an HTTPS proxy. As in kubectl, they are those of the cluster. */
  readonly tls: { readonly ca: string; readonly rejectUnauthorized: boolean };
}

export function createProxyDialer({ proxy, server, tls }: ProxyRoute): () => Promise<Socket> {
  const host = bareHostname(proxy);
  const port = effectivePort(proxy);
  const tunnel = (socket: Socket): Promise<Socket> =>
    openTunnel(socket, { to: server, headers: proxyHeaders(proxy), signal: timeoutSignal(timeoutMs) });
  switch (proxy.protocol) {
    case 'http:':
      return () => tunnel(connect({ host, port }));
    case 'https:':
      return () => tunnel(connectTls({ ...tls, host, port, ...(isIP(host) === 0 && { servername: host }) }));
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
