/** Server-side TLS: safe handshake options, and the identity in a client's certificate. */
import { constants } from 'node:crypto';
import type { Duplex } from 'node:stream';
import type { TLSSocket } from 'node:tls';
import type { ClientCertificate } from '../rpc/service.ts';

export type { ClientCertificate };

/**
 * The `secureOptions` of every server that asks clients for certificates: exactly one full handshake for each
 * connection. A resumed session would reuse the verification of an old certificate. In a second handshake of TLS 1.2 a
 * client may show another certificate, while `socket.authorized` keeps its verdict on the first: the client could then
 * take any name.
 */
export const oneHandshake: number = constants.SSL_OP_NO_TICKET | constants.SSL_OP_NO_RENEGOTIATION;

const known = new WeakMap<TLSSocket, ClientCertificate | undefined>();

/**
 * The subject of the client's certificate, whether or not it was verified (`socket.authorized`). Cached per connection.
 */
export function shownCertificate(socket: TLSSocket): ClientCertificate | undefined {
  if (!known.has(socket)) known.set(socket, readClientCertificate(socket.getPeerCertificate()));
  return known.get(socket);
}

/** The names in the subject of a peer certificate, as Node reports it; undefined when there is none. */
export function readClientCertificate(
  certificate: ReturnType<TLSSocket['getPeerCertificate']>,
): ClientCertificate | undefined {
  // Node returns an empty object if the client sent no certificate.
  const subject: Readonly<Record<string, string | string[] | undefined>> | undefined = certificate.subject as
    | Record<string, string | string[] | undefined>
    | undefined;
  if (!subject) return undefined;
  const list = (value: string | string[] | undefined): readonly string[] =>
    value === undefined ? [] : Array.isArray(value) ? value : [value];
  return {
    commonName: list(subject['CN'])[0] ?? '',
    organizations: list(subject['O']),
    validUntilMs: Date.parse(certificate.valid_to),
    der: certificate.raw,
  };
}

/** Checks a property, because `instanceof` would load `node:tls` in processes that use only plaintext. */
export function isTlsSocket(socket: Duplex): socket is TLSSocket {
  return 'encrypted' in socket && socket.encrypted === true;
}
