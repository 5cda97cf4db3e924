/** The credentials of a connection and a request. */
import type { TLSSocket } from 'node:tls';
import { unauthorized } from '@flotilla/api';
import { type CallContext, type ClientCertificate, type HttpRequest, shownCertificate } from '@flotilla/wire';
import type { User } from '../request/user.ts';
import type { FrontProxies } from './front-proxy/front-proxies.ts';

export interface Credentials {
  /** The user that a front proxy names. */
  readonly proxied?: User | undefined;
  /** The caller's, or that of the proxy which names the caller. */
  readonly certificate: ClientCertificate | undefined;
  /** The value of the Authorization header. */
  readonly authorization: string | undefined;
  /** The requested path. Undefined for a gRPC call, which is never anonymous. */
  readonly path: string | undefined;
}

/** @throws ApiError Unauthorized for a certificate of an unknown authority, unless there is another credential beside it. */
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

/** A certificate that no trusted authority signed counts as none. */
export function callCredentials(context: CallContext): Credentials {
  return { certificate: context.clientCertificate, authorization: context.metadata('authorization'), path: undefined };
}
