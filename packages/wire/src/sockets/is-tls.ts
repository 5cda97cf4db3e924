/** Whether a connection is one over TLS. */
import type { Duplex } from 'node:stream';
import type { TLSSocket } from 'node:tls';

/** Reads a property of the socket: `instanceof` would load `node:tls`, which a process in clear text does not need. */
export function isTlsSocket(socket: Duplex): socket is TLSSocket {
  return 'encrypted' in socket && socket.encrypted === true;
}
