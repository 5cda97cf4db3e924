/** Keeps a machine from running beside servers that are more than one version older. */
import { connect } from 'node:http2';
import { splitHostPort } from '@flotilla/api-client/daemon';
import { OperatingError } from '@flotilla/base';
import { apiServerName } from '@flotilla/cluster';

/** A server that has not answered by then counts as stopped, so that a dead one hardly delays a start. */
const answerMs = 1_500;
const unimplemented = '12';

/**
 * Asks each API server, given as `host:port`, for a gRPC method that exists since 0.2.0. That needs no credential.
 * @throws OperatingError `SERVER_TOO_OLD` if one runs 0.1.0 or older
 */
export async function refuseOldServers(servers: readonly string[], ca: string | Buffer): Promise<void> {
  const statuses = await Promise.all(servers.map((server) => callIdentify(server, ca)));
  const old = servers.filter((_, index) => statuses[index] === unimplemented).map((one) => splitHostPort(one).host);
  if (old.length === 0) return;
  throw new OperatingError(
    'SERVER_TOO_OLD',
    `Flotilla 0.1.0 or older runs on ${old.join(', ')}, and this version can't run beside it. Nothing was changed here. ` +
      'Stop Flotilla on all machines, upgrade them, and start them again. See docs/guides/upgrading.md',
  );
}

/** Returns the call's gRPC status, or undefined if the server does not answer. */
function callIdentify(server: string, ca: string | Buffer): Promise<unknown> {
  const session = connect(`https://${server}`, { ca, servername: apiServerName });
  return new Promise((resolve) => {
    const end = (): void => resolve(undefined);
    const timer = setTimeout(end, answerMs);
    session.on('error', end).on('close', () => clearTimeout(timer));
    const headers = { ':method': 'POST', ':path': '/flotilla.v1.Resources/Identify', te: 'trailers' };
    const emptyMessage = Buffer.alloc(5);
    session
      .request({ ...headers, 'content-type': 'application/grpc' })
      .on('response', (head) => head['grpc-status'] && resolve(head['grpc-status']))
      .on('trailers', (trailers: Record<string, unknown>) => resolve(trailers['grpc-status']))
      .on('error', end)
      .on('close', end)
      .resume()
      .end(emptyMessage);
  }).finally(() => session.destroy());
}
