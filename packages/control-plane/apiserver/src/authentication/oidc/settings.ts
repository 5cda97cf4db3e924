/** Settings of one OIDC provider: which ID tokens are accepted, and how their claims map to a user. */
import type { User } from '../../request/user.ts';
import type { Claims } from './signed-claims.ts';

export interface OidcSettings {
  /** The issuer URL, as in the `iss` claim. */
  readonly issuer: string;
  /** URL of the discovery document. Default: derived from the issuer URL. */
  readonly discoveryUrl?: string | undefined;
  /** A token must have one of these audiences. */
  readonly audiences: readonly string[];
  /** The CA bundle, in PEM format, that verifies the provider's TLS certificate. Default: the machine's CAs. */
  readonly ca?: string | undefined;
  /** The accepted signing algorithms, by their JOSE names such as `RS256`. All of them are asymmetric. */
  readonly algorithms: readonly string[];
  /** The claim that is fetched if a token names a URL for it. Empty if no claim lists the groups. */
  readonly groupsClaim: string;
  /**
   * Maps the claims of a verified token to a user.
   * @throws Error if a claim is missing or invalid.
   */
  userOf(claims: Claims): User;
}

/** The claim mappings that can be configured with the `--oidc-*` flags, without CEL expressions. */
export interface PlainClaims {
  readonly usernameClaim: string;
  readonly usernamePrefix: string;
  /** The name of the claim that lists the user's groups. Empty if groups are not read from tokens. */
  readonly groupsClaim: string;
  readonly groupsPrefix: string;
  /** Required claims and their values. */
  readonly requiredClaims: Readonly<Record<string, string>>;
}

export const signingAlgorithms = ['RS256', 'RS384', 'RS512', 'ES256', 'ES384', 'ES512', 'PS256', 'PS384', 'PS512'];

/** Validates an issuer URL. Returns an error message, or undefined if the URL is valid. */
export function issuerProblem(issuer: string): string | undefined {
  if (!URL.canParse(issuer)) return `${JSON.stringify(issuer)} is not a URL`;
  const { protocol, username, password, search, hash } = new URL(issuer);
  if (protocol !== 'https:') return 'URL scheme must be https';
  if (username !== '' || password !== '') return 'URL must not contain a username or password';
  if (search !== '') return 'URL must not contain a query';
  return hash === '' ? undefined : 'URL must not contain a fragment';
}
