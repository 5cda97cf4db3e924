/**
 * Implements request header authentication for front proxies. Proxies and ordinary clients connect to the same port
 * with certificates from different CAs. TLS accepts both, so this module determines, once per connection, which CA
 * signed the certificate. A client certificate must never be accepted as a proxy certificate, or vice versa.
 */
import { X509Certificate } from 'node:crypto';
import type { TLSSocket } from 'node:tls';
import { OperatingError, type OptionTable, type OptionValues, errorMessageOf } from '@flotilla/base';
import { type DistinctHeaders, headerExtra } from './header-extra.ts';

/** Settings for authenticating proxies, which pass the user in request headers. Header names are in lower case. */
export interface FrontProxySettings {
  /** The PEM-encoded CA bundle that verifies the proxies' client certificates. */
  readonly ca: string;
  /** The common names that a proxy's certificate may have. An empty list allows any name. */
  readonly allowedNames: readonly string[];
  /** The headers that may contain the user name. The first one with a non-empty value is used. */
  readonly usernameHeaders: readonly string[];
  readonly uidHeaders: readonly string[];
  /** The headers that contain the user's groups. Every value of every such header is one group. */
  readonly groupHeaders: readonly string[];
  readonly extraHeaderPrefixes: readonly string[];
}

const headers = { kind: 'list', default: [], placeholder: 'NAME,…' } as const;

export const frontProxyOptionTable = {
  'requestheader-client-ca-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'CA bundle for front proxies, which pass the user in request headers',
  },
  'requestheader-allowed-names': {
    ...headers,
    help: 'Allowed common names of front proxy certificates. Default: any',
  },
  'requestheader-username-headers': { ...headers, help: 'Request headers with the user name, such as X-Remote-User' },
  'requestheader-uid-headers': { ...headers, help: 'Request headers with the UID, such as X-Remote-Uid' },
  'requestheader-group-headers': { ...headers, help: 'Request headers with the groups, such as X-Remote-Group' },
  'requestheader-extra-headers-prefix': {
    ...headers,
    help: 'Prefixes of request headers with extra fields, such as X-Remote-Extra-',
  },
} as const satisfies OptionTable;

/** Converts the `--requestheader-*` flags to front proxy settings, except for the CA bundle. */
export function frontProxyNames(
  flags: Omit<OptionValues<typeof frontProxyOptionTable>, 'requestheader-client-ca-file'>,
): Omit<FrontProxySettings, 'ca'> {
  const inLowerCase = (list: readonly string[]): readonly string[] => list.map((name) => name.toLowerCase());
  return {
    allowedNames: flags['requestheader-allowed-names'],
    usernameHeaders: inLowerCase(flags['requestheader-username-headers']),
    uidHeaders: inLowerCase(flags['requestheader-uid-headers']),
    groupHeaders: inLowerCase(flags['requestheader-group-headers']),
    extraHeaderPrefixes: inLowerCase(flags['requestheader-extra-headers-prefix']),
  };
}

export interface ProxiedUser {
  readonly name: string;
  readonly groups: readonly string[];
  readonly uid?: string;
  readonly extra?: Readonly<Record<string, readonly string[]>>;
}

export interface FrontProxies {
  /**
   * Classifies a connection as coming from a front proxy or not. It must be called before the connection's first
   * request. Afterwards, `socket.authorized` is true only if a client CA signed the certificate.
   */
  onConnection(socket: TLSSocket): void;
  /**
   * Returns the user that a front proxy asserts in the request headers. Returns undefined if the request did not come
   * from a front proxy or names no user.
   */
  userOf(request: { readonly socket: unknown; readonly headersDistinct: DistinctHeaders }): ProxiedUser | undefined;
}

/** Maximum length of a certificate chain. */
const longestChain = 10;

/**
 * Creates the front proxy authenticator.
 * @param clientCa the PEM-encoded CA bundle for ordinary client certificates
 * @throws OperatingError `INVALID_OPTIONS` if a CA bundle is empty or malformed
 */
export function frontProxies(settings: FrontProxySettings, clientCa: string | undefined): FrontProxies {
  const clientAuthorities = clientCa === undefined ? [] : certificatesOf(clientCa, 'client-ca-file');
  const proxyAuthorities = certificatesOf(settings.ca, 'requestheader-client-ca-file');
  const proxies = new WeakSet<TLSSocket>();
  return {
    onConnection(socket) {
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
    throw new OperatingError('INVALID_OPTIONS', `--${flag}: ${errorMessageOf(error)}`, { cause: error });
  }
}

/**
 * Returns true if the certificate chains to one of the CAs, either directly or through intermediates that the client
 * sent. The TLS handshake has already done all other validation.
 */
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

function namedUser(headers: DistinctHeaders, settings: FrontProxySettings): ProxiedUser | undefined {
  const values = (names: readonly string[]): readonly string[] =>
    names.flatMap((name) => headers[name] ?? []).filter((value) => value !== '');
  const [name] = values(settings.usernameHeaders);
  if (name === undefined) return undefined;
  const [uid] = values(settings.uidHeaders);
  const groups = values(settings.groupHeaders);
  const extra = headerExtra(headers, settings.extraHeaderPrefixes);
  const more = { ...(uid !== undefined && { uid }), ...(Object.keys(extra).length > 0 && { extra }) };
  // Add the group `system:authenticated` only if the user is not anonymous, because a proxy may also forward anonymous
  // requests.
  const isAnonymous = name === 'system:anonymous' || groups.includes('system:unauthenticated');
  const added = isAnonymous || groups.includes('system:authenticated') ? [] : ['system:authenticated'];
  return { name, groups: [...groups, ...added], ...more };
}
