/** Extracts the credentials from an HTTP request or a gRPC call, and from its TLS connection. */
import type { TLSSocket } from 'node:tls';
import { unauthorized } from '@flotilla/api';
import {
  type CallContext,
  type ClientCertificate,
  type FrontProxies,
  type HttpRequest,
  shownCertificate,
} from '@flotilla/wire';
import type { User } from '../request/user.ts';

export interface Credentials {
  /** The user asserted by a front proxy. */
  readonly proxied?: User | undefined;
  /** The client certificate of the caller, or of the front proxy. */
  readonly certificate: ClientCertificate | undefined;
  /** The value of the Authorization header. */
  readonly authorization: string | undefined;
  /** The requested path. Undefined for a gRPC call, which is never anonymous. */
  readonly path: string | undefined;
}

/**
 * Extracts the credentials from an HTTP request.
 * @throws ApiError Unauthorized if the client certificate is from an untrusted CA and the request has no other
 *   credential.
 */
export function requestCredentials(request: HttpRequest, frontProxies: FrontProxies | undefined): Credentials {
  const socket = request.socket as TLSSocket;
  const { authorization } = request.headers;
  const proxied = frontProxies?.userOf(request);
  const certificate = shownCertificate(socket);
  const [path = ''] = (request.url ?? '').split('?');
  if (!certificate || proxied || socket.authorized) return { proxied, certificate, authorization, path };
  if (authorization === undefined) throw unauthorized();
  return { proxied, certificate: undefined, authorization, path };
}

/** Extracts the credentials from a gRPC call. A client certificate from an untrusted CA is ignored. */
export function callCredentials(context: CallContext): Credentials {
  return { certificate: context.clientCertificate, authorization: context.metadata('authorization'), path: undefined };
}
