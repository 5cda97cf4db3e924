/**
 * Performs an *exchange*: one request to one endpoint of a registry, including its redirects and authentication. This
 * code decides which hosts the request may reach, and which of them receive credentials.
 */
import { OperatingError, type TargetCheck, createBoundedMap, readBytes } from '@flotilla/base';
import type { AuthConfig } from '@flotilla/cri';
import type { ImageName } from '../format/image-name.ts';
import { documentMaxBytes } from '../format/manifest.ts';
import { basicAuthorization, parseChallenges, readBearerToken, tokenRequest } from './access.ts';
import { type Endpoint, type RegistrySettings, isLocalhost } from './settings.ts';
import type { Request, Response, Transport } from './transport.ts';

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
  /**
   * Requests a path within the image repository, and follows redirects. After a 401 challenge, it authenticates and
   * retries once.
   */
  askOne(what: Ask, exchange: Exchange): Promise<Response>;
}

/** Maximum number of redirects. Registries often serve layers from another server. */
const maxRedirects = 5;
const maxAuthorizations = 256;
/** The maximum size of a token server's response. The token is sent in a header, and no server accepts a larger one. */
const tokenResponseMaxBytes = 256 * 1024;

export function createExchanger(transport: Transport, settings: RegistrySettings): Exchanger {
  /** Caches the `Authorization` header for each combination of endpoint, repository and credential. */
  const authorizations = createBoundedMap<string, string>(maxAuthorizations);

  /**
   * Sends one HTTP request with the address restrictions that apply to it. A registry on localhost may direct its
   * clients to other servers on localhost; any other registry may not.
   */
  const send = (request: Omit<Request, 'allowsLoopback' | 'signal'>, { endpoint, check, signal }: Route) => {
    const { host } = new URL(endpoint.base);
    const isLocal = isLocalhost(host) && settings.allowsLoopback(host);
    const allowsLoopback = isLocal || (request.url.host === host && settings.allowsLoopback(host));
    // Skip the address check if both the registry and the target host are allowed, because an allowed registry may
    // store its layers on another allowed host in the cluster.
    const isAllowed = allowsLoopback || (settings.allowsLoopback(host) && settings.allowsLoopback(request.url.host));
    return transport.send({ ...request, allowsLoopback, check: isAllowed ? undefined : check, signal });
  };

  /**
   * Sends a request and follows its redirects. Credentials are sent only to the registry, not to another origin that it
   * redirects to. That origin's authentication challenge is dropped too, because it could name its own token server and
   * so obtain the credentials (CVE-2020-15157).
   */
  const follow = async (url: string, message: Message, exchange: Route): Promise<Response> => {
    let [at, sent] = [new URL(url), message.headers];
    for (let step = 0; step <= maxRedirects; step += 1) {
      const response = await send({ method: 'GET', ...message, url: at, headers: sent }, exchange);
      const location = firstHeader(response.headers['location']);
      if (at.origin !== new URL(url).origin) delete response.headers['www-authenticate'];
      if (![301, 302, 303, 307, 308].includes(response.statusCode) || location === undefined) return response;
      await response.body.dump();
      const next = new URL(location, at);
      if (next.origin !== at.origin) {
        const { authorization: _, ...others } = sent;
        sent = others;
      }
      at = next;
    }
    throw new OperatingError('IMAGE_PULL_FAILED', `too many redirects from ${url}`);
  };

  /**
   * Returns the `Authorization` header that satisfies the response's challenge, fetching a token if necessary. Returns
   * undefined if the challenge cannot be met.
   */
  const authorizationFor = async (response: Response, exchange: Exchange): Promise<string | undefined> => {
    const { name, auth } = exchange;
    const challenges = parseChallenges(firstHeader(response.headers['www-authenticate']) ?? '');
    if (auth?.registry_token !== undefined) return `Bearer ${auth.registry_token}`;
    const bearer = challenges.find(({ scheme }) => scheme === 'bearer');
    const wanted = bearer && tokenRequest(bearer, { repository: name.repository, auth });
    if (!wanted)
      return auth && challenges.some(({ scheme }) => scheme === 'basic') ? basicAuthorization(auth) : undefined;
    const answer = await send({ ...wanted, url: new URL(wanted.url) }, exchange);
    if (answer.statusCode === 200)
      return `Bearer ${readBearerToken(JSON.parse((await readAll(answer.body, tokenResponseMaxBytes)).toString()))}`;
    await answer.body.dump();
    return undefined;
  };

  const askOne = async ({ path, location, ...message }: Ask, exchange: Exchange): Promise<Response> => {
    const { name, auth, endpoint } = exchange;
    const { base, mirrorOf } = endpoint;
    const stands = mirrorOf === undefined ? '' : `?ns=${encodeURIComponent(mirrorOf)}`;
    const url = location?.href ?? `${base}/${name.repository}/${path}${stands}`;
    if (new URL(url).origin !== new URL(base).origin) return follow(url, message, exchange);
    const sendWith = (authorization: string | undefined): Promise<Response> =>
      follow(url, { ...message, headers: { ...message.headers, ...(authorization && { authorization }) } }, exchange);
    // The registry's credential is never sent to its mirrors.
    const own =
      mirrorOf === undefined ? (auth ?? settings.credentialsOf(name.host)) : settings.credentialsOf(new URL(base).host);
    const key = JSON.stringify([base, name.repository, own]);
    const first = await sendWith(authorizations.get(key));
    if (first.statusCode !== 401) return first;
    authorizations.delete(key);
    const authorization = await authorizationFor(first, { ...exchange, auth: own });
    if (authorization === undefined) return first;
    await first.body.dump();
    authorizations.set(key, authorization);
    return sendWith(authorization);
  };

  return { settings, follow, askOne };
}

/**
 * Reads a whole response body, up to a size limit.
 * @throws OperatingError `IMAGE_PULL_FAILED` if the body exceeds the limit
 */
export function readAll(body: AsyncIterable<Buffer>, maxBytes = documentMaxBytes): Promise<Buffer> {
  const tooLarge = (): Error => new OperatingError('IMAGE_PULL_FAILED', 'the response of the registry is too large');
  return readBytes(body, maxBytes, tooLarge);
}

export function firstHeader(header: string | string[] | undefined): string | undefined {
  return Array.isArray(header) ? header[0] : header;
}
