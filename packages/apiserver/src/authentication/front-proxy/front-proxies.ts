/**
 * The connections of front proxies, and the users that they name. Proxies and clients come to one port with
 * certificates of different authorities. TLS accepts both, so the authority is looked up here, once for each
 * connection. A client's certificate must never count as a proxy's, nor the other way round.
 */
import { X509Certificate } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import { OperatingError, messageOf } from '@flotilla/base';
import type { HttpRequest } from '@flotilla/wire';
import { type User, anonymous, authenticated } from '../../request/user.ts';
import { type DistinctHeaders, headerExtra } from '../../request/header-extra.ts';

/** The settings of front proxies: servers that know who calls, and say so in the headers of a request. Names of headers are in lower case. */
export interface FrontProxySettings {
  /** PEM: the authorities of the proxies' certificates. */
  readonly ca: string;
  /** The common names that such a certificate may have. Empty: any. */
  readonly allowedNames: readonly string[];
  /** The first of these headers that has a value names the user. */
  readonly usernameHeaders: readonly string[];
  readonly uidHeaders: readonly string[];
  /** Each value of each of these headers is a group. */
  readonly groupHeaders: readonly string[];
  readonly extraHeaderPrefixes: readonly string[];
}

export interface FrontProxies {
  /** Must see each connection before its first request. From then on `authorized` means: an authority of clients signed the certificate. */
  meet(socket: TLSSocket): void;
  /** The user that a front proxy names; undefined for a request of anybody else, or without a name. */
  userOf(request: HttpRequest): User | undefined;
}

/** The most certificates between a client's certificate and its authority. */
const longestChain = 10;

/** @param clientCa PEM: the authorities of clients. @throws OperatingError `INVALID_OPTIONS` */
export function frontProxies(settings: FrontProxySettings, clientCa: string | undefined): FrontProxies {
  const clientAuthorities = clientCa === undefined ? [] : certificatesOf(clientCa, 'client-ca-file');
  const proxyAuthorities = certificatesOf(settings.ca, 'requestheader-client-ca-file');
  const proxies = new WeakSet<TLSSocket>();
  return {
    meet(socket) {
      const certificate = socket.authorized ? socket.getPeerX509Certificate() : undefined;
      if (!certificate) return;
      if (isSignedBy(proxyAuthorities, certificate) && isAllowed(socket, settings.allowedNames)) proxies.add(socket);
      socket.authorized = isSignedBy(clientAuthorities, certificate);
    },
    userOf: (request) =>
      proxies.has(request.socket as TLSSocket) ? namedUser(request.headersDistinct, settings) : undefined,
  };
}

function certificatesOf(pem: string, flag: string): readonly X509Certificate[] {
  try {
    const blocks = pem.match(/-----BEGIN CERTIFICATE-----[^]*?-----END CERTIFICATE-----/g) ?? [];
    if (blocks.length === 0) throw new Error('no certificate in the file');
    return blocks.map((block) => new X509Certificate(block));
  } catch (error) {
    throw new OperatingError('INVALID_OPTIONS', `--${flag}: ${messageOf(error)}`, { cause: error });
  }
}

/** Whether one of the authorities signed it, itself or through certificates that the client sent along. TLS has checked all else. */
function isSignedBy(authorities: readonly X509Certificate[], certificate: X509Certificate): boolean {
  let current: X509Certificate | undefined = certificate;
  for (let length = 0; current && length < longestChain; length++) {
    const signed: X509Certificate = current;
    if (authorities.some((one) => signed.checkIssued(one) && signed.verify(one.publicKey))) return true;
    const next: X509Certificate | undefined = signed.issuerCertificate;
    current = next?.ca === true && signed.verify(next.publicKey) ? next : undefined;
  }
  return false;
}

function isAllowed(socket: TLSSocket, allowedNames: readonly string[]): boolean {
  if (allowedNames.length === 0) return true;
  const name = socket.getPeerCertificate().subject.CN as string | string[] | undefined;
  return typeof name === 'string' && allowedNames.includes(name);
}

function namedUser(headers: DistinctHeaders, settings: FrontProxySettings): User | undefined {
  const values = (names: readonly string[]): readonly string[] =>
    names.flatMap((name) => headers[name] ?? []).filter((value) => value !== '');
  const [name] = values(settings.usernameHeaders);
  if (name === undefined) return undefined;
  const [uid] = values(settings.uidHeaders);
  const groups = values(settings.groupHeaders);
  const extra = headerExtra(headers, settings.extraHeaderPrefixes);
  const more = { ...(uid !== undefined && { uid }), ...(Object.keys(extra).length > 0 && { extra }) };
  // A proxy may also forward anonymous requests.
  const isKnown = name !== anonymous.name && !groups.some((group) => anonymous.groups.includes(group));
  return isKnown ? authenticated(name, groups, more) : { name, groups, ...more };
}
