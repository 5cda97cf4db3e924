/** The settings of one OpenID provider: which of its ID tokens are accepted, and how their claims become a user. */
import type { JWTPayload } from 'jose';
import type { User } from '../../request/user.ts';

export interface OidcSettings {
  /** The provider's URL, as its tokens name it. */
  readonly issuer: string;
  /** The URL of the issuer's discovery document. Default: below the issuer. */
  readonly discoveryUrl?: string | undefined;
  /** A token must be made out to one of these. */
  readonly audiences: readonly string[];
  /** PEM: the authorities that the provider's certificate is verified with. Undefined: those of the system. */
  readonly ca?: string | undefined;
  /** JOSE names of algorithms with a public key. */
  readonly algorithms: readonly string[];
  /** @throws Error that says what is wrong with the claims */
  userOf(claims: JWTPayload): User;
}

/** How flags say which claims name a user. */
export interface PlainClaims {
  readonly usernameClaim: string;
  readonly usernamePrefix: string;
  /** Empty: tokens name no groups. */
  readonly groupsClaim: string;
  readonly groupsPrefix: string;
  /** The value that each of these claims must have. */
  readonly requiredClaims: Readonly<Record<string, string>>;
}

export const signingAlgorithms = ['RS256', 'RS384', 'RS512', 'ES256', 'ES384', 'ES512', 'PS256', 'PS384', 'PS512'];

/** Returns the problem with the URL of an issuer, if any. */
export function issuerProblem(issuer: string): string | undefined {
  if (!URL.canParse(issuer)) return `${JSON.stringify(issuer)} is not a URL`;
  const { protocol, username, password, search, hash } = new URL(issuer);
  if (protocol !== 'https:') return 'URL scheme must be https';
  if (username !== '' || password !== '') return 'URL must not contain a username or password';
  if (search !== '') return 'URL must not contain a query';
  return hash === '' ? undefined : 'URL must not contain a fragment';
}
