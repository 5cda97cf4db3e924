/**
 * One request to one endpoint of a registry, with its redirects and its authentication. This decides which hosts the request may
 * reach, and which of them gets a credential.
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
  /** Each address that is dialed must pass it, except those of allowed registries. */
  readonly check?: TargetCheck | undefined;
  readonly signal: AbortSignal;
}

/** A request to one endpoint, which may lead to other hosts. */
export interface Exchange extends RegistryRequest {
  readonly endpoint: Endpoint;
}

/** The part of an exchange that decides where its requests may go. */
type Route = Pick<Exchange, 'endpoint' | 'check' | 'signal'>;

/** The method is GET unless given. */
type Message = Pick<Request, 'headers' | 'body'> & { readonly method?: Request['method'] };

export interface Ask extends Message {
  /** Below the repository. */
  readonly path: string;
  /** The URL that the registry has named for an upload, in place of `path`. */
  readonly location?: URL;
}

export interface Exchanger {
  readonly settings: RegistrySettings;
  /** Sends a request and follows its redirects, without answering a challenge. */
  follow(url: string, message: Message, route: Route): Promise<Response>;
  /** Like `follow`, but for a path of the repository, and answers a challenge once. */
  askOne(what: Ask, exchange: Exchange): Promise<Response>;
}

/** Maximum number of redirects. Registries often serve layers from another server. */
const maxRedirects = 5;
const maxAuthorizations = 256;
/** A token goes into a header, and no server takes a larger one. */
const tokenResponseMaxBytes = 256 * 1024;

export function createExchanger(transport: Transport, settings: RegistrySettings): Exchanger {
  /** Endpoint, repository and credential → the `Authorization` header that worked. */
  const authorizations = createBoundedMap<string, string>(maxAuthorizations);

  /** A registry on localhost may send its clients to other local servers. Any other registry may not. */
  const send = (request: Omit<Request, 'allowsLoopback' | 'signal'>, { endpoint, check, signal }: Route) => {
    const { host } = new URL(endpoint.base);
    const isLocal = isLocalhost(host) && settings.allowsLoopback(host);
    const allowsLoopback = isLocal || (request.url.host === host && settings.allowsLoopback(host));
    // An allowed registry may keep its layers on another allowed host of the cluster.
    const isAllowed = allowsLoopback || (settings.allowsLoopback(host) && settings.allowsLoopback(request.url.host));
    return transport.send({ ...request, allowsLoopback, check: isAllowed ? undefined : check, signal });
  };

  /**
   * A credential is sent only to the registry, not to the target of a redirect. That target's challenge is dropped too,
   * because it could name its own token server and so get the credential (CVE-2020-15157).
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

  /** The `Authorization` header that answers a challenge, if there is one. */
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

/** @throws OperatingError `IMAGE_PULL_FAILED` if the document exceeds the size limit */
export function readAll(body: AsyncIterable<Buffer>, maxBytes = documentMaxBytes): Promise<Buffer> {
  const tooLarge = (): Error => new OperatingError('IMAGE_PULL_FAILED', 'the response of the registry is too large');
  return readBytes(body, maxBytes, tooLarge);
}

export function firstHeader(header: string | string[] | undefined): string | undefined {
  return Array.isArray(header) ? header[0] : header;
}
