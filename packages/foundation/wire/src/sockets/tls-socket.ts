/** Helpers for TLS servers: safe handshake options, and reading the identity from a client certificate. */
import { constants } from 'node:crypto';
import type { Duplex } from 'node:stream';
import type { TLSSocket } from 'node:tls';
import type { ClientCertificate } from '../rpc/service.ts';

export type { ClientCertificate };

/**
 * The `secureOptions` for every server that requests client certificates. They allow exactly one full handshake per
 * connection. A resumed session would reuse the verification result of an old certificate. With TLS 1.2 renegotiation,
 * a client could present a different certificate while `socket.authorized` still reflects the first, and so could claim
 * any name.
 */
export const oneHandshake: number = constants.SSL_OP_NO_TICKET | constants.SSL_OP_NO_RENEGOTIATION;

const known = new WeakMap<TLSSocket, ClientCertificate | undefined>();

/**
 * Returns the identity in the client's certificate, even if the certificate was not verified (check `socket.authorized`
 * for that). The result is cached per connection.
 */
export function shownCertificate(socket: TLSSocket): ClientCertificate | undefined {
  if (!known.has(socket)) known.set(socket, readClientCertificate(socket.getPeerCertificate()));
  return known.get(socket);
}

/**
 * Extracts the subject names and expiry time from a peer certificate object of Node. Returns undefined if the client
 * sent no certificate.
 */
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

/**
 * Returns true for a TLS socket. It checks a property instead of using `instanceof`, which would load `node:tls` in
 * processes that use only plaintext.
 */
export function isTlsSocket(socket: Duplex): socket is TLSSocket {
  return 'encrypted' in socket && socket.encrypted === true;
}
