/**
 * Authenticates requests. A verified client certificate provides the user (CN) and the groups (O). Otherwise the token
 * authenticators are tried in order on the bearer token, and the first that accepts the token wins. A client without
 * credentials is anonymous.
 */
import { createHash } from 'node:crypto';
import { type Clock, type Logger, errorMessageOf } from '@flotilla/base';
import { ApiError, unauthorized } from '@flotilla/api';
import type { ClientCertificate } from '@flotilla/wire';
import { decodeJwt } from 'jose';
import type { Revocations } from '../cache/revocations.ts';
import { type User, anonymous, authenticatedUser, nodeNameOf } from '../request/user.ts';
import type { Credentials } from './credentials.ts';
import type { NodeKeyGuard } from './node-identities.ts';

/** The result of a token authenticator for a token whose format it recognizes. */
export type TokenVerdict =
  | {
      readonly type: 'known';
      readonly user: User;
      /** The requested audiences that the token is valid for. */
      readonly audiences: readonly string[];
    }
  | { readonly type: 'rejected'; readonly why: string };

export interface TokenQuestion {
  readonly token: string;
  /** The token must be valid for one of these audiences. */
  readonly audiences: readonly string[];
  readonly signal: AbortSignal;
}

/** Authenticates one type of bearer token. Returns undefined for a token of another type. */
export type TokenAuthenticator = (
  question: TokenQuestion,
) => TokenVerdict | undefined | Promise<TokenVerdict | undefined>;

/** Wraps an authenticator whose tokens name no audiences. Such tokens are valid for this API server only. */
export function forThisServer(own: readonly string[], authenticator: TokenAuthenticator): TokenAuthenticator {
  return (question) => {
    if (question.audiences.length === 0) return authenticator(question);
    const audiences = own.filter((audience) => question.audiences.includes(audience));
    return audiences.length === 0 ? undefined : authenticator({ ...question, audiences });
  };
}

export interface Authenticator {
  /** The audiences of this API server. */
  readonly audiences: readonly string[];
  /**
   * Returns the user that the credentials identify.
   * @throws ApiError Unauthorized if the credentials are invalid.
   */
  authenticate(credentials: Credentials, signal: AbortSignal): User | Promise<User>;
  /** Authenticates a token on behalf of another server (TokenReview). */
  review(question: TokenQuestion): Promise<TokenVerdict>;
}

export interface AuthenticatorOptions {
  readonly tokens: readonly TokenAuthenticator[];
  readonly audiences: readonly string[];
  /** Whether clients without a credential are accepted, as `system:anonymous`. */
  readonly anonymousAuth: boolean;
  /** The paths that allow anonymous requests. Default: all. */
  readonly anonymousPaths: readonly string[] | undefined;
  /**
   * Rejects node certificates whose keys are revoked or not bound to the node. If undefined, every valid node
   * certificate is accepted.
   */
  readonly nodeKeys?: NodeKeyGuard | undefined;
  readonly revocations: Revocations;
  readonly clock: Clock;
  readonly logger: Logger;
}

export function createAuthenticator({
  tokens,
  audiences,
  anonymousAuth,
  anonymousPaths,
  nodeKeys,
  revocations,
  clock,
  logger,
}: AuthenticatorOptions): Authenticator {
  /**
   * Runs one token authenticator. An unexpected error is logged and treated as a rejection, so that the remaining
   * authenticators are still tried.
   */
  const verdictOf = async (
    authenticator: TokenAuthenticator,
    question: TokenQuestion,
  ): Promise<TokenVerdict | undefined> => {
    try {
      return await authenticator(question);
    } catch (error) {
      if (error instanceof ApiError) throw error;
      const why = errorMessageOf(error);
      logger.warn('token authenticator failed', { error: why });
      return { type: 'rejected', why };
    }
  };
  const review = async (question: TokenQuestion): Promise<TokenVerdict> => {
    await revocations.pending('credentials', question.signal);
    const rejections = ['invalid bearer token'];
    for (const authenticator of tokens) {
      const verdict = await verdictOf(authenticator, question);
      if (verdict?.type === 'known') return verdict;
      if (verdict) rejections.push(verdict.why);
    }
    return { type: 'rejected', why: rejections.length > 1 ? `[${rejections.join(', ')}]` : (rejections[0] ?? '') };
  };

  const userOfToken = async (token: string, signal: AbortSignal): Promise<User> => {
    const verdict = await review({ token, audiences, signal });
    if (verdict.type === 'known') return verdict.user;
    // The reason is only logged, because the client must not learn why its token was rejected.
    logger.debug('token rejected', { why: verdict.why });
    throw unauthorized();
  };

  return {
    audiences,
    review,
    authenticate({ proxied, certificate, authorization, path }, signal) {
      // Expiry is checked on every request, because a connection can stay open after its certificate expires.
      if (certificate && clock.wallMs() > certificate.validUntilMs) throw unauthorized();
      if (proxied) return proxied;
      if (certificate) {
        if (certificate.commonName === '') throw unauthorized();
        const user = certifiedUser(certificate);
        if (!nodeKeys || nodeNameOf(user) === undefined) return user;
        const check = (): User | Promise<User> => nodeKeys.authenticate(user, certificate, signal);
        return revocations.pending('credentials', signal)?.then(check) ?? check();
      }
      if (authorization === undefined) {
        if (anonymousAuth && path !== undefined && anonymousPaths?.includes(path) !== false) return anonymous;
        throw unauthorized();
      }
      const token = /^Bearer +(\S+) *$/i.exec(authorization)?.[1];
      if (token === undefined) throw unauthorized();
      return userOfToken(token, signal);
    },
  };
}

const certifiedUsers = new WeakMap<ClientCertificate, User>();

/**
 * Returns the user of a client certificate, cached for each connection. The user's credential id identifies the
 * certificate in audit logs and admission.
 */
function certifiedUser(certificate: ClientCertificate): User {
  const known = certifiedUsers.get(certificate);
  if (known) return known;
  const { commonName, organizations, der } = certificate;
  const id = der && `X509SHA256=${createHash('sha256').update(der).digest('hex')}`;
  const more = id === undefined ? {} : { extra: { 'authentication.kubernetes.io/credential-id': [id] } };
  const user = authenticatedUser(commonName, organizations, more);
  certifiedUsers.set(certificate, user);
  return user;
}

/** Returns the `iss` claim of a JWT without verifying the token. Returns undefined if the token is not a JWT. */
export function claimedIssuer(token: string): string | undefined {
  try {
    return decodeJwt(token).iss;
  } catch {
    // The token is not a JWT, but another authenticator may still accept it.
    return undefined;
  }
}
