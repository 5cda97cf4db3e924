/**
 * Serves the kubelet's `/healthz` endpoint over plain HTTP. kubeadm waits for this endpoint after it starts a kubelet.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { OperatingError, errorMessageOf } from '@flotilla/base';

/**
 * Starts the `/healthz` server.
 * @returns a function that closes the server
 * @throws OperatingError `INVALID_OPTIONS` if the port cannot be bound
 */
export async function serveHealthz(host: string, port: number): Promise<() => void> {
  const server = createServer(({ url = '' }, response) => {
    const isKnown = url.split('?')[0] === '/healthz';
    response
      .writeHead(isKnown ? 200 : 404, { 'content-type': 'text/plain' })
      .end(isKnown ? 'ok' : '404 page not found');
  });
  await once(server.listen(port, host), 'listening').catch((error: unknown) => {
    throw new OperatingError('INVALID_OPTIONS', `--healthz-port: ${errorMessageOf(error)}`, { cause: error });
  });
  return () => server.close().closeAllConnections();
}
