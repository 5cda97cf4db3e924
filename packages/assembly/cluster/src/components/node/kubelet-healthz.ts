/** The kubelet's plain HTTP health port, which kubeadm waits for. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { OperatingError, errorMessageOf } from '@flotilla/base';

/** @returns a function that closes the port. @throws OperatingError `INVALID_OPTIONS` if it can't be bound */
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
