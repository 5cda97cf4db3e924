/**
 * Performs an *exchange*: one request to one endpoint of a registry, including its redirects and authentication. This
 * code decides which hosts the request may reach, and which of them receive credentials.
 */
import { type Clock, OperatingError, type TargetCheck, createBoundedMap } from '@flotilla/base';
import type { AuthConfig } from '@flotilla/cri';
import type { ImageName } from '../format/image-name.ts';
import { type Challenge, basicAuthorization, parseChallenges, readBearerToken, tokenRequest } from './access.ts';
import { type Response, describeStatus, firstHeader, readDetail, readJsonBody, causeOfStatus } from './responses.ts';
import { type Endpoint, type RegistrySettings, isLocalhost } from './settings.ts';
import type { Request, Transport } from './transport.ts';

export interface RegistryRequest {
  readonly name: ImageName;
  readonly auth: AuthConfig | undefined;
  /** A check that every dialed address must pass, except the addresses of explicitly allowed registries. */
  readonly check?: TargetCheck | undefined;
  readonly signal: AbortSignal;
}

/** A registry request that is directed at one endpoint. Redirects and token requests may lead it to other hosts. */
export interface Exchange extends RegistryRequest {
  readonly endpoint: Endpoint;
  readonly isPush?: true;
}

/** The fields of an exchange that determine which hosts its requests may reach. */
type Route = Pick<Exchange, 'endpoint' | 'check' | 'signal'>;

/** The method, headers and body of an HTTP request. The method defaults to GET. */
type Message = Pick<Request, 'headers' | 'body'> & { readonly method?: Request['method'] };

export interface Ask extends Message {
  /** The request's path relative to the repository, such as `manifests/latest`. */
  readonly path: string;
  /** The upload URL that the registry has returned. If set, it is used instead of `path`. */
  readonly location?: URL;
}

export interface Exchanger {
  readonly settings: RegistrySettings;
  /** Sends a request and follows its redirects, without responding to an authentication challenge. */
  follow(url: string, message: Message, route: Route): Promise<Response>;
  /** Requests a path within the image repository. It follows redirects, and answers each host's challenge. */
  askOne(what: Ask, exchange: Exchange): Promise<Response>;
  /** Returns the credential that the endpoint gets. The registry's credential is never sent to its mirrors. */
  credentialOf(exchange: Exchange): AuthConfig | undefined;
}

/** How a host has asked us to authenticate, and our answer. */
interface Session {
  readonly challenges: readonly Challenge[];
  readonly authorization: string;
  readonly isExpired: () => boolean;
}

const maxRedirects = 10;
const maxSessions = 256;
/** A token is replaced this long before it expires, or after half of its lifetime if that is later. */
const expiryMarginMs = 10_000;

/**
 * Returns a function that sends one HTTP request with the address restrictions that apply to it. A registry on localhost may direct its
 * clients to other servers on localhost; any other registry may not.
 */
const createSender =
  (transport: Transport, settings: RegistrySettings) =>
  (url: URL, message: Message, { endpoint, check, signal }: Route): Promise<Response> => {
    const { host } = new URL(endpoint.base);
    const isLocal = isLocalhost(host) && settings.allowsLoopback(host);
    const allowsLoopback = isLocal || (url.host === host && settings.allowsLoopback(host));
    // Skip the address check if both the registry and the target host are allowed, because an allowed registry may
    // store its layers on another allowed host in the cluster.
    const isAllowed = allowsLoopback || (settings.allowsLoopback(host) && settings.allowsLoopback(url.host));
    return transport.send({
      method: 'GET',
      ...message,
      url,
      allowsLoopback,
      check: isAllowed ? undefined : check,
      signal,
    });
  };

export function createExchanger(transport: Transport, settings: RegistrySettings, clock: Clock): Exchanger {
  const sessions = createBoundedMap<string, Session>(maxSessions);
  const send = createSender(transport, settings);

  const follow: Exchanger['follow'] = (url, message, route) =>
    followRedirects(new URL(url), (at) => send(at, message, route));

  const credentialOf: Exchanger['credentialOf'] = ({ name, auth, endpoint, check }) => {
    const options = { isForTenant: check !== undefined };
    return endpoint.mirrorOf === undefined
      ? (auth ?? settings.credentialsOf(name.host, options))
      : settings.credentialsOf(new URL(endpoint.base).host, options);
  };

  /** Answers a host's challenges, fetching a token if necessary. Returns undefined if none can be met. */
  const openSession = async (challenges: readonly Challenge[], exchange: Exchange): Promise<Session | undefined> => {
    const { auth } = exchange;
    const lasting = (authorization: string): Session => ({ challenges, authorization, isExpired: () => false });
    if (auth?.registry_token !== undefined) return lasting(`Bearer ${auth.registry_token}`);
    const bearer = challenges.find(({ scheme }) => scheme === 'bearer');
    const wanted = bearer && tokenRequest(bearer, { scope: scopeOf(exchange), auth });
    if (!wanted)
      return auth && challenges.some(({ scheme }) => scheme === 'basic')
        ? lasting(basicAuthorization(auth))
        : undefined;
    const [url, monotonicMs, wallMs] = [new URL(wanted.url), clock.monotonicMs(), clock.wallMs()];
    const response = await followRedirects(url, (at) => {
      if (sharesCredentials(url, at)) return send(at, wanted, exchange);
      // Another host is asked anonymously. The scope of a POST was in its body, next to the credential.
      const parameters = new Map(bearer.parameters).set('realm', at.href);
      const anonymous =
        wanted.body && tokenRequest({ ...bearer, parameters }, { scope: scopeOf(exchange), auth: undefined });
      return send(anonymous ? new URL(anonymous.url) : at, { headers: {} }, exchange);
    });
    const { token, lifetimeMs } = await readToken(response, url, exchange);
    const usableMs = Math.max(lifetimeMs - expiryMarginMs, lifetimeMs / 2);
    // The monotonic clock stands still while a laptop sleeps, and the wall clock can be set back.
    const isExpired = (): boolean => Math.max(clock.monotonicMs() - monotonicMs, clock.wallMs() - wallMs) >= usableMs;
    return { challenges, authorization: `Bearer ${token}`, isExpired };
  };

  /** Sends a request to one host, with the credential `exchange.auth` if that host asks for one. */
  const sendAuthorized = async (url: URL, message: Message, exchange: Exchange): Promise<Response> => {
    const key = JSON.stringify([url.origin, scopeOf(exchange), exchange.auth]);
    const sendIn = (session: Session | undefined): Promise<Response> => {
      if (session) sessions.set(key, session);
      const headers = { ...message.headers, ...(session && { authorization: session.authorization }) };
      return send(url, { ...message, headers }, exchange);
    };
    const known = sessions.get(key);
    const isRenewed = known?.isExpired() === true;
    if (isRenewed) sessions.delete(key);
    const first = await sendIn(isRenewed ? await openSession(known.challenges, exchange) : known);
    const challenges = parseChallenges([first.headers['www-authenticate'] ?? []].flat().join(', '));
    // ECR Public refuses a token that it no longer accepts with 400, and without a challenge.
    const isStale =
      known && !isRenewed && known.authorization.startsWith('Bearer') && [400, 403].includes(first.statusCode);
    if (first.statusCode !== 401 && !isStale) return first;
    sessions.delete(key);
    const session = await openSession(challenges.length > 0 ? challenges : (known?.challenges ?? []), exchange).catch(
      async (error: unknown) => {
        await first.body.dump();
        throw error;
      },
    );
    if (!session) return first;
    await first.body.dump();
    return sendIn(session);
  };

  const askOne: Exchanger['askOne'] = ({ path, location, ...message }, exchange) => {
    const { base, mirrorOf } = exchange.endpoint;
    const query = mirrorOf === undefined ? '' : `?ns=${encodeURIComponent(mirrorOf)}`;
    const url = location ?? new URL(`${base}/${repositoryOf(exchange)}/${path}${query}`);
    // Another host gets only a credential that the settings name for it. Otherwise it could name its own token server,
    // and so obtain the registry's credential (CVE-2020-15157).
    const authAt = (at: URL): AuthConfig | undefined =>
      sharesCredentials(new URL(base), at)
        ? credentialOf(exchange)
        : settings.credentialsOf(at.host, { isForTenant: true });
    return followRedirects(url, (at) => sendAuthorized(at, message, { ...exchange, auth: authAt(at) }));
  };

  return { settings, follow, askOne, credentialOf };
}

async function followRedirects(url: URL, send: (at: URL) => Promise<Response>): Promise<Response> {
  let at = url;
  for (let step = 0; step < maxRedirects; step += 1) {
    const response = await send(at);
    const location = firstHeader(response.headers['location']);
    if (![301, 302, 303, 307, 308].includes(response.statusCode) || location === undefined) return response;
    await response.body.dump();
    at = new URL(location, at);
  }
  throw new OperatingError('IMAGE_PULL_FAILED', `too many redirects from ${url.origin}${url.pathname}`);
}

/** True for the same origin, and for a redirect from HTTP to HTTPS on the same host. */
function sharesCredentials(from: URL, to: URL): boolean {
  return from.host === to.host && (from.protocol === to.protocol || to.protocol === 'https:');
}

function repositoryOf({ name, endpoint, isPush }: Exchange): string {
  return (isPush ? undefined : endpoint.rewrite?.(name.repository)) ?? name.repository;
}

function scopeOf(exchange: Exchange): string {
  return `repository:${repositoryOf(exchange)}:${exchange.isPush ? 'pull,push' : 'pull'}`;
}

async function readToken(response: Response, url: URL, { name, auth, isPush }: Exchange) {
  const { statusCode } = response;
  const fail = (reason: string): OperatingError =>
    new OperatingError(
      isPush ? 'IMAGE_PUSH_FAILED' : 'IMAGE_PULL_FAILED',
      `${name.host}/${name.repository}: ${reason}`,
      causeOfStatus(statusCode),
    );
  if (statusCode === 200) {
    const token = readBearerToken(await readJsonBody(response));
    if (token) return token;
    throw fail(`the token server ${url.host} returned no token`);
  }
  const detail = await readDetail(response);
  if (statusCode === 401 && auth)
    throw fail(`access denied: the token server ${url.host} rejected the credential${detail}`);
  if (isPush || ![401, 403, 429].includes(statusCode))
    throw fail(`the token server ${url.host} responded with status ${statusCode}${detail}`);
  throw fail(describeStatus(statusCode, { hasCredential: auth !== undefined }) + detail);
}
