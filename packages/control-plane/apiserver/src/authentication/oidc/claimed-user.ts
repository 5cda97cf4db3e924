/** Maps the claims of an ID token to a user. Error messages match Kubernetes. */
import { type User, authenticatedUser } from '../../request/user.ts';
import type { PlainClaims } from './settings.ts';
import type { Claims } from './signed-claims.ts';

/**
 * Returns the user that the claims of an ID token describe.
 * @throws Error naming the claim if a claim is missing or invalid.
 */
export function claimedUser(claims: Claims, settings: PlainClaims): User {
  const name = userName(claims, settings);
  const groups = readGroupsClaim(claims, settings);
  checkClaims(claims, settings.requiredClaims);
  const extra = credentialId(claims);
  return authenticatedUser(name, groups, extra ? { extra } : {});
}

/**
 * Checks the required claims of an ID token.
 * @throws Error if a required claim is missing or has a different value.
 */
export function checkClaims(claims: Claims, required: PlainClaims['requiredClaims']): void {
  for (const [claim, wanted] of Object.entries(required)) {
    if (!(claim in claims)) throw new Error(`oidc: required claim ${claim} not present in ID token`);
    const value = requireString(claims[claim], `oidc: parse claim ${claim}`);
    if (value !== wanted) {
      throw new Error(`oidc: required claim ${claim} value does not match. Got = ${value}, want = ${wanted}`);
    }
  }
}

export function userName(
  claims: Claims,
  { usernameClaim, usernamePrefix }: Pick<PlainClaims, 'usernameClaim' | 'usernamePrefix'>,
): string {
  const problem = `oidc: parse username claims ${JSON.stringify(usernameClaim)}`;
  const name = readStringClaim(claims, usernameClaim, problem);
  const { email_verified: isVerified = true } = claims;
  if (usernameClaim === 'email' && isVerified !== true) {
    if (isVerified === false || isVerified === null) throw new Error('oidc: email not verified');
    throw new Error(`oidc: parse 'email_verified' claim: ${misfit(isVerified, 'bool')}`);
  }
  return usernamePrefix + name;
}

/**
 * Returns the groups from the token's groups claim, with the configured prefix. The claim may be a list of strings or a
 * single string.
 */
export function readGroupsClaim(
  claims: Claims,
  { groupsClaim, groupsPrefix }: Pick<PlainClaims, 'groupsClaim' | 'groupsPrefix'>,
): readonly string[] {
  const value = groupsClaim !== '' && Object.hasOwn(claims, groupsClaim) ? claims[groupsClaim] : null;
  if (value === null) return [];
  const problem = `oidc: parse groups claim ${JSON.stringify(groupsClaim)}`;
  const groups = Array.isArray(value)
    ? value.map((one) => requireString(one, problem))
    : [requireString(value, problem)];
  return groups.map((group) => groupsPrefix + group);
}

/** Returns a claim that must be a string. */
export function readStringClaim(claims: Claims, name: string, problem: string): string {
  if (!Object.hasOwn(claims, name)) throw new Error(`${problem}: claim not present`);
  return requireString(claims[name], problem);
}

/** Returns the `extra` entry that identifies a token in the audit log, if the token has an ID. */
export function credentialId({ jti }: Claims): User['extra'] {
  return typeof jti === 'string' && jti !== ''
    ? { 'authentication.kubernetes.io/credential-id': [`JTI=${jti}`] }
    : undefined;
}

/** Like Go, this reads null as an empty string. */
function requireString(value: unknown, problem: string): string {
  if (value === null) return '';
  if (typeof value === 'string') return value;
  throw new Error(`${problem}: ${misfit(value, 'string')}`);
}

function misfit(value: unknown, wanted: string): string {
  const type = Array.isArray(value) ? 'array' : typeof value === 'boolean' ? 'bool' : typeof value;
  return `json: cannot unmarshal ${type} into Go value of type ${wanted}`;
}
