/** Opens the listening socket of an API load balancer. */
import { once } from 'node:events';
import { Server } from 'node:net';
import { OperatingError, apiListenBacklog, errorCodeOf } from '@flotilla/base';

export interface ListenAddress {
  readonly host: string;
  readonly port: number;
}

/**
 * Makes the server listen on an address, or take over the socket of another listening server.
 * @throws OperatingError `PORT_IN_USE` if the address is already in use
 */
export async function listen(server: Server, where: ListenAddress | Server): Promise<void> {
  server.listen(where, apiListenBacklog);
  try {
    await once(server, 'listening');
  } catch (error) {
    if (errorCodeOf(error) !== 'EADDRINUSE' || where instanceof Server) throw error;
    const message = `port ${where.port} on ${where.host} is in use by another program`;
    throw new OperatingError('PORT_IN_USE', message, { cause: error });
  }
}
