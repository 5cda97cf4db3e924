/**
 * How the API server connects to the cluster's network, for example to kubelets: directly, or through an HTTP CONNECT
 * proxy.
 */
import { type ClientRequest, request as httpRequest } from 'node:http';
import { request as httpsRequest } from 'node:https';
import type { Duplex } from 'node:stream';
import type { SecureContext } from 'node:tls';
import { type DialTarget, dialTcp, timeoutSignal } from '@flotilla/base';

/** Opens a connection into the cluster network. Rejects if it cannot connect. */
export type ClusterDial = (target: DialTarget) => Promise<Duplex>;

/**
 * Timeout for opening a TCP connection, the same as in Kubernetes. Without it, the kernel would keep trying for more
 * than two minutes.
 */
export const dialTimeoutMs = 30_000;

export const dialDirect: ClusterDial = (target) => {
  const signal = timeoutSignal(dialTimeoutMs);
  return dialTcp(target, { signal }).catch((cause: unknown) => {
    if (!signal.aborted) throw cause;
    throw new Error(`dial tcp ${target.host}:${target.port}: i/o timeout`, { cause });
  });
};

/** The address at which a CONNECT proxy listens. */
export type ProxyAddress =
  | { readonly socketPath: string }
  | { readonly host: string; readonly port: number; readonly secureContext: SecureContext | undefined };

export function dialThrough(proxy: ProxyAddress): ClusterDial {
  return ({ host, port }) =>
    new Promise((resolve, reject) => {
      const path = `${host.includes(':') ? `[${host}]` : host}:${port}`;
      const request = askProxy(proxy, path);
      request.once('error', reject);
      request.once('connect', ({ statusCode = 0 }, socket: Duplex, head: Buffer) => {
        if (statusCode !== 200) {
          socket.destroy();
          reject(new Error(`the egress proxy responded with ${statusCode} ${head.toString().trim()}`.trim()));
          return;
        }
        if (head.length > 0) socket.unshift(head);
        resolve(socket);
      });
      request.once('response', (response) => {
        response.destroy();
        reject(new Error(`the egress proxy responded with ${response.statusCode}`));
      });
      request.end();
    });
}

function askProxy(proxy: ProxyAddress, path: string): ClientRequest {
  const common = { method: 'CONNECT', path, headers: { host: path }, agent: false } as const;
  if ('socketPath' in proxy) return httpRequest({ ...common, socketPath: proxy.socketPath });
  const { host, port, secureContext } = proxy;
  const options = { ...common, host, port, secureContext };
  return secureContext ? httpsRequest(options) : httpRequest(options);
}
