/** Settings of one OIDC provider: which ID tokens are accepted, and how their claims map to a user. */
import type { JWTPayload } from 'jose';
import type { User } from '../../request/user.ts';

export interface OidcSettings {
  /** The issuer URL, as in the `iss` claim. */
  readonly issuer: string;
  /** URL of the discovery document. Default: derived from the issuer URL. */
  readonly discoveryUrl?: string | undefined;
  /** A token must have one of these audiences. */
  readonly audiences: readonly string[];
  /** PEM: the CA bundle that verifies the provider. Default: the system's roots. */
  readonly ca?: string | undefined;
  /** JOSE names of asymmetric signing algorithms. */
  readonly algorithms: readonly string[];
  /** @throws Error that says what is wrong with the claims */
  userOf(claims: JWTPayload): User;
}

/** The claim mappings that flags can express. */
export interface PlainClaims {
  readonly usernameClaim: string;
  readonly usernamePrefix: string;
  /** Empty if tokens carry no groups. */
  readonly groupsClaim: string;
  readonly groupsPrefix: string;
  /** Required claims and their values. */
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
