/**
 * Authentication: finds the user by the credentials of a connection and a request. A verified client certificate names the user (CN) and
 * the groups (O). Without one, a bearer token does: the authenticators of tokens are asked in turn, and the first that knows it answers. A
 * client without credentials is anonymous.
 */
import { type Clock, type Logger, messageOf } from '@flotilla/base';
import { ApiError, unauthorized } from '@flotilla/api';
import { decodeJwt } from 'jose';
import { type User, anonymous, authenticated } from '../request/user.ts';
import type { Credentials } from './credentials.ts';

/** The answer of an authenticator about a token of its own kind. */
export type TokenVerdict =
  | {
      readonly type: 'known';
      readonly user: User;
      /** The asked audiences that the token is valid for. */
      readonly audiences: readonly string[];
    }
  | { readonly type: 'refused'; readonly why: string };

export interface TokenQuestion {
  readonly token: string;
  /** The token must be valid for one of these audiences. */
  readonly audiences: readonly string[];
  readonly signal: AbortSignal;
}

/** Returns undefined for a token that is not of this authenticator's kind. */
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
  /** Finds the user of a request. @throws ApiError Unauthorized for an invalid credential. */
  authenticate(credentials: Credentials, signal: AbortSignal): User | Promise<User>;
  /** Finds the user of a token, for a server that received the token from its own client (TokenReview). */
  review(question: TokenQuestion): Promise<TokenVerdict>;
}

export interface AuthenticatorOptions {
  readonly tokens: readonly TokenAuthenticator[];
  readonly audiences: readonly string[];
  /** Whether clients without a credential are accepted, as `system:anonymous`. */
  readonly anonymousAuth: boolean;
  /** Undefined: they may ask for any path. */
  readonly anonymousPaths: readonly string[] | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

export function createAuthenticator({
  tokens,
  audiences,
  anonymousAuth,
  anonymousPaths,
  clock,
  logger,
}: AuthenticatorOptions): Authenticator {
  /** An authenticator that can't judge a token at present refuses it; the others are still asked. */
  const verdictOf = async (
    authenticator: TokenAuthenticator,
    question: TokenQuestion,
  ): Promise<TokenVerdict | undefined> => {
    try {
      return await authenticator(question);
    } catch (error) {
      if (error instanceof ApiError) throw error;
      const why = messageOf(error);
      logger.warn('a token could not be judged', { error: why });
      return { type: 'refused', why };
    }
  };
  const review = async (question: TokenQuestion): Promise<TokenVerdict> => {
    const refusals = ['invalid bearer token'];
    for (const authenticator of tokens) {
      const verdict = await verdictOf(authenticator, question);
      if (verdict?.type === 'known') return verdict;
      if (verdict) refusals.push(verdict.why);
    }
    return { type: 'refused', why: refusals.length > 1 ? `[${refusals.join(', ')}]` : (refusals[0] ?? '') };
  };

  const userOfToken = async (token: string, signal: AbortSignal): Promise<User> => {
    const verdict = await review({ token, audiences, signal });
    if (verdict.type === 'known') return verdict.user;
    // The caller must not learn why.
    logger.debug('a token was refused', { why: verdict.why });
    throw unauthorized();
  };

  return {
    audiences,
    review,
    authenticate({ proxied, certificate, authorization, path }, signal) {
      // A connection may outlive its certificate.
      if (certificate && clock.wallMs() > certificate.validUntilMs) throw unauthorized();
      if (proxied) return proxied;
      if (certificate) {
        if (certificate.commonName === '') throw unauthorized();
        return authenticated(certificate.commonName, certificate.organizations);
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

/** The issuer that a token names, without a check of its signature; undefined for a token of another form. */
export function claimedIssuer(token: string): string | undefined {
  try {
    return decodeJwt(token).iss;
  } catch {
    // Other authenticators have tokens of other forms.
    return undefined;
  }
}
